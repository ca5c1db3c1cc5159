"""The verdict on a failover does not count on a machine whose update has failed."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock

import pytest

from argosy.control.troubles.availability.capacity import CapacityCheck
from argosy_core.rules.scheduling.placement import Candidate, Placements
from argosy_core.rules.unitfile import parser


@pytest.mark.parametrize(("sound", "quarantined", "is_doubtful"), [(1, 1, True), (1, 8, True), (2, 1, False)])
def test_room_in_a_quarantine_is_doubtful(sound: int, quarantined: int, is_doubtful: bool) -> None:
    state = Placements()
    for number in range(sound + quarantined):
        state.set_machine(Candidate(f"m{number}", f"m{number}", is_quarantined=number >= sound))
    state.set_spec("web.service", parser.load_shared("web.service", "[Service]\nExecStart=/bin/serve\n"))
    state.place("web.service", "m0")
    capacity = asyncio.run(CapacityCheck({"web.service"}, state, AsyncMock()).run())
    assert [obstacle.is_certain for obstacle in capacity.obstacles] == ([False] if is_doubtful else [])
