"""Rolls back the files that a failed release has brought into volumes.  Pure.

A container gets the files of its version when it starts.  But a job is not run again, and the services that share its
folder, or the instance beside which a new one has failed, may never have stopped.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from .parts import Seen
from .records import Contents, Part


def restarts(
    new: Contents, old: Contents, seen: Mapping[str, Seen], touched: Collection[str], began: float
) -> dict[str, Part]:
    """For each such volume, one unit whose restart brings the old files back.  ``touched``: the changed parts."""
    brought = {pair for name in touched if name in new.parts for pair in new.parts[name].synced}
    edited = {volume for volume, _ in brought.difference(*(part.synced for part in old.parts.values()))}
    candidates: dict[str, tuple[str, Part]] = {}
    for name, part in old.parts.items():
        for unit, run in seen[name].runs.items() if part.synced and not part.is_job else ():
            if run.is_launched and run.state.version == part.hash and not seen[name].is_foreign:
                candidates |= {volume: (unit, part) for volume, _ in part.synced}
                if name in touched and run.state.since > began and not run.restarts:  # the rollback has started it
                    edited.difference_update(volume for volume, _ in part.synced)
    return dict(candidates[volume] for volume in sorted(edited & candidates.keys()))
