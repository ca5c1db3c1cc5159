"""Released functions that Argosy no longer calls.  Programs reach them through ``kernel/_alias_table.py``."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from contextlib import suppress

from msgspec.structs import replace

from actors.operator.verbs.app import DeployArguments
from actors.operator.verbs.app_rehearsal import ScheduleArguments
from fleet.apps.notes import merged
from fleet.apps.project import Project
from fleet.version import COMPARES_RELEASES, HAS_MAINTENANCE

from ..machine_versions import require
from ..provision.downloads import cache_folder
from ..session import ClientSession
from .data import AdoptOptions
from .folder import Units
from .loading import prepare_release
from .plan_report import Detail, PlanReport
from .rehearsals import Tests, plan_of, rehearse


def require_windows(session: ClientSession) -> None:
    """Exit unless the cluster has maintenance windows."""
    require(session, HAS_MAINTENANCE)


def with_comparison(session: ClientSession, args: ScheduleArguments, compares: bool) -> ScheduleArguments:
    """Add ``--compare`` or ``--no-compare``, and exit if the cluster cannot compare yet."""
    require(session, COMPARES_RELEASES)
    return replace(args, compares=compares)


def prepare(
    session: ClientSession,
    project: Project,
    units: Units,
    is_named: bool,
    dry_run: bool,
    pull: bool,
    adopt: AdoptOptions = AdoptOptions(),
    pushes: bool = False,
) -> tuple[DeployArguments, list[str]]:
    """Do what :func:`prepare_release` does, but return its notes as lines."""
    release, notes = prepare_release(session, project, units, is_named, dry_run, pull, adopt, pushes)
    return release, [note.line for note in notes]


def merged_notes(project: Project) -> list[str]:
    """Return a project's notes as lines, with a single one for all services that have the same note."""
    return [note.line for note in merged(project.notes)]


def deploy(
    session: ClientSession, release: DeployArguments, tests: Tests, backs_up: bool, no_block: bool, is_json: bool
) -> dict[str, object]:
    """Rehearse a release, and return its plan once it has begun in production; otherwise print the report and exit."""
    report = PlanReport(plan_of(session, release, backs_up), Detail.of_options(is_json, verbose=True))
    if report.plan.changes:
        rehearse(session, release, report, tests, backs_up, no_block)
    return report.as_json()


def without_seen(notes: Sequence[str], context: str, application: str) -> list[str]:
    """The warnings, the notes that the last deployment did not have, and a line for the rest."""
    path = cache_folder() / "notes" / _digest(f"{context}\0{application}")
    seen = list[str]()
    with suppress(OSError, ValueError):
        seen = path.read_text().split()
    with suppress(OSError):  # then all notes are shown again
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        path.write_text("\n".join(map(_digest, notes)))
    shown = [note for note in notes if not note.startswith("note: ") or _digest(note) not in seen]
    if hidden := len(notes) - len(shown):
        shown.append(f"{hidden} {'note is' if hidden == 1 else 'notes are'} unchanged; --verbose shows all")
    return shown


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode(errors="replace")).hexdigest()[:32]
