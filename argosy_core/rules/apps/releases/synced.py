"""Decides whose files a volume has during a deployment, and after one that has failed.  Pure.

A container gets the files of its version when it starts.  But a job is not run again, and the services that share its
folder, or the instance beside which a new one has failed, may never have stopped.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from ...unitfile import names
from ..parts import Seen
from ..records import AppRecord, Change, Contents, Deployment, Part, Phase, Release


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


def is_outdated(record: AppRecord, unit: str) -> bool:
    """Whether a deployment has yet to update or destroy a unit, whose files must then not replace newer ones."""
    deployment = record.deployment
    if deployment is None or deployment.phase not in (Phase.ROLLING, Phase.PRUNING):
        return False
    changes = record.releases[-1].changes
    part = unit if unit in changes else names.parse(unit).template
    change = changes.get(part)
    return change is Change.DESTROY or (change is Change.UPDATE and part not in deployment.progress)


def for_agents(record: AppRecord) -> AppRecord:
    """No more of a record than :func:`is_outdated` needs."""
    if (deployment := record.deployment) is None or not record.releases:
        return AppRecord(())
    release = Release(0, "", 0.0, record.releases[-1].changes)
    return AppRecord((release,), deployment=Deployment(deployment.phase, progress=deployment.progress))
