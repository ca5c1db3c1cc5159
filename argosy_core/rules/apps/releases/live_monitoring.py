"""Keeps a rollback undoable that has gone live before the end of its monitor time.  Pure.

Its version has been live before, so its command does not wait for that time. The release ends, the record keeps the
deployment aside, and the leader goes on judging that. A failure opens the release again, and rolls it back like any
other. Meanwhile further commands wait for the outcome (``argosy_core/rules/conflicts.py``).

If only the client left early, a script's next command would be refused, and a second ``app rollback`` would cancel the
first.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec.structs import replace

from ..records import AppRecord, Change, Contents, Deployment, Monitoring, Progress, Stage
from ..replicas import instance_spec

#: The most seconds of monitor time that are left when a rollback goes live.
LEFT_S_MAX = 20.0
#: The most seconds for which a command waits for them, and for a return. Clients give up after a minute.
WAIT_S_MAX = 40.0
#: Docker's default grace period in seconds. A service that asks for more has work to finish after its stop signal.
_USUAL_GRACE_S = 10.0


def may_leave_behind(old: Contents, changes: Mapping[str, Change], starts_first: Collection[str]) -> bool:
    """Return whether a rollback may end before the runs that it keeps during its monitoring.

    They may need a service that it destroys, or have work to finish on which the next command of a script relies.
    """
    kept = (instance_spec(name, old.parts[name].content) for name in starts_first if name in old.parts)
    return Change.DESTROY not in changes.values() and all(spec.timeout_stop_sec <= _USUAL_GRACE_S for spec in kept)


def begun(record: AppRecord, deployment: Deployment, now: float) -> AppRecord:
    """Return the record of a release that is about to go live, with its deployment kept aside."""
    unproven = dict.fromkeys(deployment.replaces, Progress(Stage.UP, now))
    kept = replace(
        deployment, progress=deployment.progress | unproven, ends_early=False, ends_remembering=False, resumes=None
    )
    return replace(record, monitoring=Monitoring(record.current, kept, now))


def reopened(record: AppRecord) -> AppRecord:
    """Return the record that a monitored release would have if it had not gone live yet. Any other is unchanged."""
    monitoring = record.monitoring
    if monitoring is None or record.deployment is not None:
        return record
    *earlier, release = record.releases
    return replace(
        record,
        releases=(*earlier, replace(release, ended=0.0)),
        current=monitoring.former,
        deployment=monitoring.work,
        monitoring=replace(monitoring, since=release.ended),
    )


def closed(record: AppRecord) -> AppRecord:
    """Return a :func:`reopened` record in which the release is live for good."""
    assert record.monitoring is not None
    *earlier, release = record.releases
    releases = (*earlier, replace(release, ended=record.monitoring.since))
    return replace(record, releases=releases, current=release.number, deployment=None, monitoring=None)


def has_expired(record: AppRecord, new: Contents, now: float) -> bool:
    """Return whether a failure would come too late to be the release's, as after the whole cluster has been off."""
    assert record.monitoring is not None
    policies = (new.parts[name].policy for name in record.monitoring.work.replaces)
    return all(now - record.monitoring.since > 2 * policy.deadline + policy.monitor for policy in policies)
