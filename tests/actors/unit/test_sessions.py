"""The sessions of a unit, without its actor."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from actors.unit.messages import Enter
from actors.unit.sessions import SessionError, Sessions


def test_a_unit_has_at_most_sixteen_sessions() -> None:
    sessions = Sessions(Mock(), Mock(token=lambda: "token"), Mock())
    enter = Enter(("/bin/sh",), None)
    assert len({sessions.enter(enter, Mock(), Mock()) for _ in range(16)}) == 16
    with pytest.raises(SessionError, match="sessions_max: 16"):
        sessions.enter(enter, Mock(), Mock())
