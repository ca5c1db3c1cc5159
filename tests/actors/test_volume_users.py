"""What the mounter learns of the units that a starting host has found without a placement."""

from __future__ import annotations

from actors.local.volume_users import UsedVolumes
from actors.storage.messages import VolumeUsers
from actors.unit.messages import Placement


def test_a_unit_that_is_placed_again_before_it_is_gone_becomes_known() -> None:
    """That happens to a global unit after a power cut.  Until then, nothing is unmounted or paused for a snapshot."""
    published: list[VolumeUsers] = []
    used = UsedVolumes(published.append)
    placement = Placement("files.service", "", "hash", launched=True, fence=1, run=0, mounts=(("uploads", "shared"),))
    used.on_found([placement.unit])
    used.on_placed(placement)
    assert not published[-1].is_complete, "its earlier run may have other volumes"
    used.on_current(placement)
    assert published[-1] == VolumeUsers({"uploads": (placement.unit,)}, is_complete=True)
