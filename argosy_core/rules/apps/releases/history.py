"""How an application's record changes when a release begins, gets its snapshots, fails or ends.  Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec.structs import replace

from ...causes import Cause, cause_of_old_message
from ..records import AppRecord, Deployment, Moment, Phase, Progress, Release, Stage

CANCELED = "an operator asked for it"


def begin(
    record: AppRecord | None,
    release: Release,
    waits: dict[str, tuple[str, ...]],
    fetch_on: dict[str, str],
    rolling_back: Collection[str] = (),
    snapshots: tuple[str, ...] = (),
) -> AppRecord:
    """The record of an application whose next release is to be deployed.

    It takes over from a release that is being rolled back, and from the rollouts of the parts ``rolling_back``.
    ``snapshots``: the volumes of which one is taken before any unit changes.
    """
    record = replace(record, monitoring=None) if record is not None else AppRecord(())
    inherited = set(rolling_back)
    if record.deployment is not None:
        inherited.update(unreturned(record.deployment.progress))
        record = finish(record, release.began)
    if record.current:
        # A restore has replaced the data before its release begins, and this moment has what it has replaced.
        migration = release.before.migration if release.backup and release.before else record.damaged_by
        before = replace(release.before or Moment(), live=record.current, migration=migration)
        if (half := record.half_restored) is not None:  # the application has not run since that attempt
            before = replace(before, time=half.time, copies=before.copies | half.copies)
        release = replace(release, before=before)
    if release.backup:
        record = replace(record, half_restored=None)
    deployment = Deployment(
        Phase.FETCHING,
        waits,
        fetch_on=fetch_on,
        inherited=tuple(sorted(inherited & release.changes.keys())),
        snapshots=snapshots,
    )
    return replace(record, releases=(*record.releases, release), deployment=deployment)


def unreturned(progress: Mapping[str, Progress]) -> list[str]:
    """The parts that a rollback has yet to undo."""
    return [name for name, one in progress.items() if one.stage is not Stage.RETURNED]


def may_change_services(record: AppRecord) -> bool:
    """Whether a deployment may still replace a service. At its end, a way back only waits for the site to answer."""
    deployment = record.deployment
    if deployment is None:
        return False
    if deployment.phase is Phase.RETURNING:
        return bool(unreturned(deployment.progress))
    release = record.releases[-1]
    stages = (deployment.progress.get(name) for name in deployment.waits)
    is_done = all(one is not None and one.stage is Stage.DONE for one in stages)
    return not (is_done and (release.restores or release.retried))


def finish(record: AppRecord, now: float) -> AppRecord:
    """The record once its newest release has ended, whether it succeeded or was rolled back."""
    if not record.releases[-1].failure:
        record = replace(record, retired=())
    releases = (*record.releases[:-1], replace(record.releases[-1], ended=now))
    return trimmed(replace(record, releases=releases, deployment=None))


def trimmed(record: AppRecord) -> AppRecord:
    """The record without the releases that it need not keep."""
    good = [release.number for release in record.releases if not release.failure][-record.keep :]
    good.append(record.current)  # After a failed rollback with data, an earlier release is live.
    if record.monitoring is not None:
        good.append(record.monitoring.former)
    if (first := record.first_attempt) is not None and first.before is not None:
        good += [first.number, first.before.live]
        # A rollback to that moment must know which volumes were host paths then.
        good += [one.number for one in record.releases if one.conversion and not one.failure]
    kept = tuple(one for one in record.releases if one.number in good or one in record.releases[-record.keep :])
    return replace(record, releases=kept)


def fail(record: AppRecord, why: str, culprit: str = "", cause: Cause | None = None) -> AppRecord:
    """Begin the return to the live release."""
    assert record.deployment is not None
    *earlier, release = record.releases
    if not release.failure:
        release = replace(release, failure=why, culprit=culprit, cause=cause)
    progress = (
        dict.fromkeys(record.deployment.inherited, Progress(Stage.BEGUN, release.began)) | record.deployment.progress
    )
    is_canceled = not culprit and (cause or cause_of_old_message(why)) is Cause.CANCELED
    deployment = replace(record.deployment, phase=Phase.RETURNING, progress=progress, is_canceled=is_canceled)
    if record.deployment.phase not in (Phase.FETCHING, Phase.RETURNING):  # a service may have started on the data
        record = replace(record, retired=())
    return replace(record, releases=(*earlier, release), deployment=deployment, monitoring=None)


def with_snapshots(record: AppRecord, time: float, copies: dict[str, str], problem: str = "") -> AppRecord:
    """The record once its release has its snapshots, or goes on without them."""
    assert record.deployment is not None
    *earlier, release = record.releases
    before = release.before or Moment(record.current)
    release = replace(release, before=replace(before, time=round(time, 3), copies=copies, problem=problem))
    after = replace(record, releases=(*earlier, release), deployment=replace(record.deployment, snapshots=()))
    if problem and record.deployment.needs_way_back:
        return fail(after, f"its snapshots could not be used for a rollback: {problem}", cause=Cause.STORAGE)
    return after
