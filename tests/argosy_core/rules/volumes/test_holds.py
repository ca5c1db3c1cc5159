"""Retention spares what a restore holds."""

from __future__ import annotations

from argosy_core.rules.backups import catalog, expiry
from argosy_core.rules.backups.notes import NOTE, Fact, fact_tags
from argosy_core.rules.backups.policy import Policy
from argosy_core.rules.storage.snapshots import KEPT_S
from kernel.ports.backups import Snapshot


def backup(number: int) -> list[Snapshot]:
    shared = {"time": number, "unsafe": "", "run": str(number), "series": catalog.series_of("shop"), "is_own": True}
    parts = [Snapshot(f"{volume}{number}", volume, **shared) for volume in "ab"]
    tags = tuple(catalog.manifest_tags(1, parts, omits_data=False))
    return [*parts, Snapshot(f"m{number}", catalog.MANIFEST, tags=tags, **shared)]


def test_a_hold_on_one_volume_keeps_the_whole_backup_until_it_ends():
    first = backup(1)
    hold = Snapshot("hold", NOTE, 4, tags=tuple(fact_tags(first[:1], Fact.HELD)), is_own=True)
    listed = [*first, *backup(2), *backup(3), hold]

    def expired(now: float) -> set[str]:
        return {one.id for one in expiry.expired(listed, now, lambda _: Policy(1))}

    assert expired(5) == {"a2", "b2", "m2"}
    assert expired(5 + KEPT_S) == {"a1", "b1", "m1", "a2", "b2", "m2", "hold"}
