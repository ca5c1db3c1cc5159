"""Puts a failed release back if its automatic rollback does not bring the old version back.  Pure.

The new version may have migrated the data, and the old one may refuse that. Compose never goes back, so it would be
running the new version now. Such a release therefore *goes forward*: its services get their new files again, are left
to their restart policies, and become the live release whether they work or not. Nothing can swing between the versions,
because that release is never rolled back again, except by a person.

``relapses.py`` tells whether the old version is back.

See docs/decisions/releases.md#compose-is-the-judge-of-a-release.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from ...causes import Cause
from ...records.units import Served
from ...unitfile import names
from .. import wording
from ..parts import Seen
from ..records import AppRecord, Contents, Deployment, Phase, Release, SecondTry, Stage
from . import failed_images
from .history import unreturned
from .relapses import Relapse


def offered(record: AppRecord, unit: str, cause: Cause, new: Contents) -> AppRecord:
    """Return the record of a release that a unit is about to fail, with the facts that it needs to go forward later.

    A release gets none if it has started nothing or replaces nothing that worked, if a person has ordered it as a way
    back or has interfered with it, or if its maintenance window keeps the site closed until a person has decided.
    """
    deployment = record.deployment
    assert deployment is not None
    started = [name for name, one in deployment.progress.items() if one.stage is not Stage.PLACED]
    is_left_to_person = record.releases[-1].is_proven or cause is Cause.COMMAND or deployment.maintenance is not None
    if is_left_to_person or not started or not deployment.replaces:
        return record
    running = (name for name in started if deployment.progress[name].stage is not Stage.BEGUN)
    jobs = tuple(sorted(name for name in running if name in new.parts and new.parts[name].is_job))
    part = unit if unit in new.parts else names.parse(unit).template or unit
    return replace(record, deployment=replace(deployment, second_try=SecondTry(part, jobs)))


def after_job(second_try: SecondTry, job: str, seen: Seen, new: Contents) -> SecondTry | None:
    """Return what remains of the way forward after the run that a job has had with its new file.

    A job that was between two attempts runs again. One that has failed for good does not, and if a service waits for
    it, there is no way forward: Compose would not start that service either.
    """
    part = new.parts[job]
    is_running = any(run.is_starting for run in seen.runs.values())
    if seen.differs(part) or is_running or all(map(seen.is_up, part.units)):
        return second_try
    if not any(run.state.failed and run.has_ended for run in seen.runs.values()):
        return replace(second_try, jobs=tuple(name for name in second_try.jobs if name != job))
    return None if any(job in other.after for other in new.parts.values() if other.units) else second_try


def reason_among(relapses: Iterable[Relapse], deployment: Deployment) -> Relapse | None:
    """Return the relapse for which a release goes forward, if there is one.

    A worker is no reason to take a site down: it would be exchanged for the very service that has failed the release.
    """
    second_try = deployment.second_try
    if second_try is None or deployment.is_canceled:
        return None
    has_failed_visitors = deployment.replaces.get(second_try.part, Served()) != Served()
    reasons = (one for one in relapses if one.is_due_to_release and not (one.is_of_worker and has_failed_visitors))
    return next(reasons, None)


def begun(record: AppRecord, relapse: Relapse, old: Contents, new: Contents) -> AppRecord:
    """Return the record in which a release that is being rolled back goes forward.

    It takes over from its own rollback as a next release would, but keeps its number and its snapshots.
    """
    *earlier, release = record.releases
    deployment = record.deployment
    assert deployment is not None and deployment.second_try is not None
    suspects = failed_images.suspects(old.by_name(), new.by_name(), release.culprit)
    others = tuple(pair for pair in record.failed_images if pair[0] not in suspects)
    release = replace(
        release,
        retried=relapse.part or deployment.second_try.part,
        detour=(release.failure, relapse.reason[: wording.LINE_CHARS_MAX]),
    )
    release = replace(release, failure="", culprit="", cause=None, log_span=None, cut_starts=())
    inherited = tuple(sorted(unreturned(deployment.progress)))
    deployment = replace(deployment, phase=Phase.FETCHING, progress={}, inherited=inherited)
    return replace(record, releases=(*earlier, release), deployment=deployment, failed_images=others)


def failing(record: AppRecord, why: str, culprit: str, cause: Cause, old: Contents, new: Contents) -> AppRecord:
    """Return the record of a release that has gone forward and fails again. It goes live without further judgment."""
    *earlier, release = record.releases
    if cause.rejects_images:
        record = failed_images.with_suspects(record, old, new, culprit, "has failed")
    return replace(record, releases=(*earlier, replace(release, relapse=why)))


def about_detour(release: Release) -> str:
    """Return the warning for a release that has gone forward, and otherwise an empty string."""
    if not release.retried:
        return ""
    failure, relapse = (f" ({reason})" for reason in release.detour) if release.detour else ("", "")
    return (
        f"release {release.number} had failed{failure}, but the old version did not come back{relapse}, so the "
        "new one was put back. A rollback may need --data"
    )
