"""What the doctor and notifications say about drills and automatic updates.  Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime

from ...apps.rehearsals.data_formats import REINDEX
from ...apps.rehearsals.records import DataHold, Outcome, Purpose, Rehearsals, Run
from ...images.names import shortened
from ...output import Output
from ..report import Check, Problem, some
from ..trouble import Kind, Severity, Subject, Trouble, argosy, id_of

#: By what has held an update: the remedy, and the options of the deployment that it introduces.
_UPDATE_REMEDIES: dict[DataHold | None, tuple[str, tuple[str, ...]]] = {
    None: ("Remove the cause, wait for a newer image, or deploy this one yourself", ("--pull", "--rehearse")),
    DataHold.FORMAT: ("This image needs a migration of the data. Until then, name the present version in the tag", ()),
    DataHold.C_LIBRARY: (
        f"Name the present distribution in the tag, as in postgres:17-bookworm. Or deploy this image, and {REINDEX}",
        ("--pull",),
    ),
}


def of_drill(app: str, record: Rehearsals) -> list[Trouble]:
    """The trouble of an application whose last drill did not pass."""
    if (run := record.last(Purpose.DRILL)) is None or run.outcome is Outcome.VERIFIED or run.number <= record.dismissed:
        return []
    has_failed = run.outcome is Outcome.FAILED
    trouble = Trouble(
        id=id_of(Kind.BACKUP_FAILED, app, "drill-failed" if has_failed else "drill-inconclusive"),
        kind=Kind.BACKUP_FAILED,
        severity=Severity.CRITICAL if has_failed else Severity.WARNING,
        subject=Subject.APP,
        name=app,
        app=app,
        summary=f"the backup of {app} {'has failed verification' if has_failed else 'could not be verified'}",
        reason=_reason(app, run),
        alert_reason=alert_reason(run),
        since=run.ended,
        remedy="Remove the cause, make a new backup, and verify that",
        fix=f"{argosy('app', 'backup', app)} && {argosy('app', 'backup', app, '--verify', 'now')}",
        details=argosy("app", "rehearsals", app, str(run.number)),
    )
    return [trouble]


def _reason(app: str, run: Run) -> str:
    """Return why a run has ended.  That may quote a test, whose output is the application's."""
    return run.reason if run.is_quotable else str(Output(app, run.reason))


def alert_reason(run: Run) -> str:
    """Return why a run has ended, in words that may leave the cluster."""
    return run.reason if run.is_quotable else "the application has not passed its checks; the report has their output"


def about_proof(app: str, record: Rehearsals) -> str:
    """When a backup of an application was last shown to work."""
    if record.proof is None and Purpose.DRILL in record.schedules:
        return f"no backup of {app} has been verified yet; '{argosy('app', 'backup', app, '--verify', 'now')}' does so"
    if record.proof is None:
        return f"no backup of {app} has been verified; see '{argosy('app', 'backup', app, '--verify', 'weekly')}'"
    moment = datetime.fromtimestamp(record.proof.time, UTC)
    return f"backup {record.proof.backup[:8]} of {app} was verified on {moment:%Y-%m-%d at %H:%M} UTC"


def of_update(app: str, run: Run, every: str = "") -> Problem:
    """An update that has not gone live.  ``every``: the calendar of its schedule."""
    what = {Outcome.FAILED: "has failed its rehearsal", Outcome.INCONCLUSIVE: "had an inconclusive rehearsal"}
    remedy, options = _UPDATE_REMEDIES[run.hold]
    fix = argosy("app", "deploy", "PATH", "--name", app, *options)
    if run.lacks_checks and not run.compares:
        remedy = "Add a health check, or let updates compare the ports and routes of the service with the live release"
        fix = argosy("app", "update", app, *(("--every", every) if every else ()), "--compare")
    return Problem(
        check=Check.UNITS,
        id=f"update/{app}",
        app=app,
        summary=f"the update of {app} ({images_of(run)}) {what.get(run.outcome or Outcome.HELD, 'was not applied')}",
        reason=_reason(app, run),
        remedy=remedy,
        fix=fix,
        details=argosy("app", "rehearsals", app, str(run.number)),
    )


def of_search(app: str, reason: str) -> Problem:
    """A schedule that cannot find out whether there are new images."""
    return Problem(
        check=Check.UNITS,
        id=f"update-search/{app}",
        app=app,
        summary=f"the search for new images of {app} has failed",
        reason=reason,
        remedy="Check the registry. If the access of whoever enabled the updates has ended, enable them again",
        fix=argosy("app", "update", app, "--every", "CALENDAR"),
        details=argosy("app", "update", app, "--check"),
    )


def of_updates(app: str, record: Rehearsals, live: Sequence[str]) -> Iterator[Problem]:
    """The problems of an application's automatic updates.  ``live``: the files of its release."""
    if (schedule := record.schedules.get(Purpose.UPDATE)) is None:
        return
    if schedule.problem:
        yield of_search(app, schedule.problem)
    run = record.last(Purpose.UPDATE)
    if run and run.outcome is not Outcome.LIVE and any(one.old in text for one in run.images for text in live):
        yield of_update(app, run, schedule.every)


def images_of(run: Run) -> str:
    """The new images of an update."""
    return shortened(some({f"{one.tag}@{one.new.partition('@')[2]}" for one in run.images}))
