"""A cluster of any earlier release is stopped as a whole, and this version reads its data."""

from __future__ import annotations

import pytest

from ...previous import RELEASES, UNTYPED
from ...waiting import wait_until
from .test_upgrade import MixedCluster, assert_has_keys, fill, mixed

__all__ = ["mixed"]


@pytest.mark.parametrize("mixed", [*RELEASES.values(), UNTYPED], ids=[*RELEASES, "untyped"], indirect=True)
def test_the_data_of_an_older_release_is_read(mixed: MixedCluster) -> None:
    """Orders and a rollout survive as well; the units keep their processes."""
    check = fill(mixed)
    web = mixed.write_unit("web@.service", "[Service]\nExecStart=/bin/sleep 100000\n")
    mixed.by_previous("unit", "submit", str(web))
    mixed.by_previous("unit", "start", "web@{1..2}")
    newer = mixed.write_unit("web@.service", "[Service]\nExecStart=/bin/sleep 200000\n")
    mixed.by_previous("unit", "update", str(newer))
    mixed.by_previous("machine", "drain", "--no-block", "--reason", "a new disk", "m3")
    mixed.by_previous("machine", "undrain", "m3")
    mixed.by_previous("machine", "metadata", "m2", "zone=b")
    mixed.upgrade_at_once()
    about = {row["name"]: row for row in mixed.ask("machine.list")}
    assert about["m2"]["metadata"]["zone"] == "b"
    wait_until("the rollout to end", lambda: mixed.ask("unit.rollout", unit="web@")["phase"] == "done")
    check()
    assert_has_keys(mixed)
