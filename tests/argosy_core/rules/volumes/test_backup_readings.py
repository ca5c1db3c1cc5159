"""When a backup may skip the files that an earlier one has read."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from argosy_core.rules.backups.readings import ALL_AGAIN_S, Reading, plan
from kernel.ports.backups import DAMAGED, Snapshot

PARENT = Snapshot("parent", "uploads", 1000.0, unsafe="", tags=(Reading("", 1000, "boot").tag,))


def test_the_time_of_the_last_full_reading_is_passed_on_past_other_backups() -> None:
    copied = replace(PARENT, id="copied", tags=())
    unsafe = replace(PARENT, id="unsafe", unsafe="it has changed")
    assert plan([PARENT, copied, unsafe], "uploads", "", "boot", 2000.0) == Reading("parent", 1000, "boot")


@pytest.mark.parametrize("now", [999.0, 1000.0 + ALL_AGAIN_S])
def test_all_is_read_after_a_week_and_if_the_clock_has_gone_back(now: float) -> None:
    assert plan([PARENT], "uploads", "", "boot", now) == Reading("", int(now), "boot")


@pytest.mark.parametrize(
    "listing",
    [
        [replace(PARENT, volume="other")],
        [replace(PARENT, series="app-shop")],
        [replace(PARENT, is_complete=False)],
        [replace(PARENT, tags=(Reading("", 1000, "earlier").tag,))],
        [replace(PARENT, tags=("argosy-read=boot:soon",))],
        [PARENT, replace(PARENT, id="later", unsafe=DAMAGED)],
    ],
)
def test_all_is_read_without_a_sound_parent_of_this_volume_and_boot(listing: list[Snapshot]) -> None:
    assert not plan(listing, "uploads", "", "boot", 2000.0).parent
