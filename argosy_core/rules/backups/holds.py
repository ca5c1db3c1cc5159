"""Keeps retention from deleting a backup on which a restore with ``--in-place`` depends.  Pure.

A lock would end with its process, but the volume stays empty across a reboot. So a *hold* is a note that expires.
"""

from __future__ import annotations

from collections.abc import Sequence

from kernel.ports.backups import Snapshot

from ..storage.snapshots import KEPT_S
from . import catalog
from .notes import NOTE, Fact, fact_tags


def held(snapshots: Sequence[Snapshot], now: float) -> set[str]:
    """Return the ids of the held snapshots, and of all others in the same backup of an application."""
    tags = {tag for one in snapshots if one.volume == NOTE and now < one.time + KEPT_S for tag in one.tags}
    if not any(tag.endswith(f":{Fact.HELD}") for tag in tags):
        return set()
    named = [one for one, tag in zip(snapshots, fact_tags(snapshots, Fact.HELD), strict=True) if tag in tags]
    found = {one.id for one in named}
    for application in {catalog.application_of(one.series) for one in named} - {""}:
        for backup in catalog.backups_of(snapshots, application):
            if any(part in named for part in backup.volumes.values()):
                found |= {backup.id, *(part.id for part in backup.parts)}
    return found
