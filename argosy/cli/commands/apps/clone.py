"""The command that clones an application."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import click

from actors.operator.verb import Query
from actors.operator.verbs.apps import clone as verbs
from actors.operator.verbs.apps.clone import Clone
from argosy_core.rules.apps.clones.records import TTL_S, ClonePhase, CopyProgress
from argosy_core.rules.unitfile import syntax

from ...apps import progress
from ...following import Advice, Follower, Pulse, deadline_of
from ...output import show
from ...output.show import Answer
from ...output.volume_progress import LINE_S
from ...session import FAILED, USAGE, ClientSession, die, warn
from ..backups.app import REPOSITORY_S
from ..options import answers, no_block_option, pass_session
from ..own_application import ProjectCommand, application_argument
lazy from ...output.screen import phases

#: Seconds for which a host holds back its answer while the copy goes on.
_POLL_S = 2.0


@click.command("clone", cls=ProjectCommand)
@application_argument
@click.argument("clone")
@click.option("--from-backup", "backup", default="", metavar="ID", help="Clone a backup: its id, or 'latest'.")
@click.option(
    "--repository", default="", help="The repository with that backup; default: the one that APP is backed up to."
)
@click.option(
    "--ttl", default=f"{TTL_S / 3600:g}h", show_default=True, help="Delete the clone after this time; at most 7d."
)
@no_block_option
@answers
@pass_session
def app_clone(
    session: ClientSession, name: str, clone: str, backup: str, repository: str, ttl: str, no_block: bool
) -> Answer:
    """Start a sealed copy of an application, with its release, secrets and data.

    The clone's services reach only each other.  Use it with 'app exec', 'cp', 'logs' and 'forward', or deploy onto it
    with 'app deploy --clone CLONE'.  It is deleted with its data when it expires, or when production needs the room.
    """
    try:
        seconds = syntax.duration(ttl)
    except ValueError:
        die(f"--ttl {ttl!r}: expected a duration, such as 30min, 2h or 1d", USAGE)
    session.waits_for_quorum = True
    made = session.fetch(verbs.CREATE.query(name, clone, seconds, backup, repository), REPOSITORY_S)
    _show_notes(made)
    if no_block:
        return _answer(made, f"{clone} is being created; 'argosy app status {clone}' shows the progress")
    made = await_clone(session, made, is_quiet=click.get_current_context().params["as_json"])
    return _answer(made, f"{clone} is running: {made.record.summary(time.time())}")


def await_clone(session: ClientSession, made: Clone, is_quiet: bool) -> Clone:
    """Follow a new clone until its services are up; exits if that fails."""
    name = made.record.source
    clone = made.name
    made = await_data(session, made, shown=len(made.record.notes))
    reason = progress.await_release(session, clone, 1, is_quiet=is_quiet, is_new_clone=True).reason
    if reason:
        how = f"it keeps its data until it expires, so 'argosy app deploy PATH --clone {clone}' can try other files"
        die(show.cell(f"{name} does not start inside the seal of {clone}: {reason}; {how}"), FAILED)
    return made


def await_data(session: ClientSession, made: Clone, shown: int = 0) -> Clone:
    """Follow a new clone until it has its data, and print its notes after the first ``shown``; exits if that fails."""
    return require_data(await_copy(session, made), shown)


def require_data(made: Clone, shown: int = 0) -> Clone:
    """Print the notes of a clone whose copy has ended, after the first ``shown``; exits if the copy has failed."""
    _show_notes(made, shown)
    if not made.record.is_live:
        die(show.cell(f"{made.name}: {made.record.reason or 'it was removed meanwhile'}"), FAILED)
    return made


def _show_notes(made: Clone, shown: int = 0) -> None:
    for note in made.record.notes[shown:]:
        warn(show.cell(note))


def await_copy(session: ClientSession, made: Clone) -> Clone:
    """Follow a new clone until its copy has ended.  Only an explicit ``--timeout`` limits the wait."""
    warn(f"copying {f'backup {made.record.backup[:8]}' if made.record.backup else 'the data'} of {made.record.source}")
    with _display() as display:
        return _CopyFollower(session, made.name, display).follow(made)


@contextmanager
def _display() -> Iterator[Callable[[CopyProgress], None]]:
    """A bar in a terminal; otherwise a line for each volume, and now and then for a long copy."""
    if sys.stderr.isatty():
        with phases() as draw:
            yield lambda copied: draw(show.cell(copied.volumes), copied.done_bytes, copied.total_bytes)
        return
    volumes = ""
    due = 0.0

    def say(copied: CopyProgress) -> None:
        nonlocal volumes, due
        if copied.volumes != volumes or time.monotonic() >= due:
            warn(show.cell(f"copied {copied.summary}"))
            volumes, due = copied.volumes, time.monotonic() + LINE_S

    yield say


class _CopyFollower(Follower[Clone]):
    """Waits until a clone has its data, or has failed."""

    def __init__(self, session: ClientSession, name: str, display: Callable[[CopyProgress], None]) -> None:
        super().__init__(session)
        self.deadline = deadline_of(session)
        self._name = name
        self._display = display

    def question(self) -> Query[Clone]:
        return verbs.SHOW.query(self._name, _POLL_S)

    def observe(self, clone: Clone) -> Pulse:
        if clone.record.phase is not ClonePhase.COPYING:
            return Pulse.FINISHED
        if clone.record.progress is not None:
            self._display(clone.record.progress)
        return Pulse.ACTIVE

    def advice(self) -> Advice:
        remove = f"argosy app remove {self._name}"
        return Advice(f"the copy for the clone {self._name}", f"argosy app status {self._name}", remove, remove)


def _answer(made: Clone, outcome: str) -> Answer:
    record = made.record
    row = {"app": made.name, "clone_of": record.source, "backup": record.backup or None, "expires": record.expires}
    return Answer({**row, "notes": list(record.notes)}, outcome)
