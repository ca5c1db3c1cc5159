"""Commands that reboot machines in turn, and let them install their distribution's security updates."""

from __future__ import annotations

import time
from collections.abc import Iterator

import click
import msgspec

from actors.operator.verb import Query
from actors.operator.verbs import machine as machine_verbs
from actors.operator.verbs import release as release_verbs
from actors.operator.verbs.machine import RoundStatus, SystemRow, Updates
from argosy_core.rules.records import DistributionState
from argosy_core.rules.troubles.report import some
from argosy_core.rules.unitfile import syntax
from argosy_core.rules.updates.rounds import CANCEL, RETURN_S

from ...following import Advice, Follower, Pulse
from ...output import show
from ...output.show import Answer, ColumnsOf, Table
from ...session import FAILED, USAGE, ClientSession, die, warn
from .. import complete
from ..options import answers, no_block_option, pass_session
lazy from ...apps.interruptions import stated

#: Seconds between two looks at a round, and for each answer.
POLL_S = 1.0
ANSWER_S = 10.0
_COLUMNS: ColumnsOf[SystemRow] = [
    ("MACHINE", lambda row: row.machine),
    ("DISTRIBUTION", lambda row: _system(row).name),
    ("KERNEL", lambda row: _system(row).kernel),
    ("ENGINE", lambda row: row.engine),
    ("UPDATED BY", lambda row: _updater(_system(row))),
    ("PENDING", lambda row: _system(row).updates),
    ("REBOOT", lambda row: "required" if _system(row).needs_reboot else ""),
    ("PACKAGES", lambda row: _system(row).digest),
]


def _system(row: SystemRow) -> DistributionState:
    return row.distribution or DistributionState()


def _updater(system: DistributionState) -> str:
    if system.has_timer:
        return "timer"
    return "Argosy" if system.is_managed else ""


@click.command("reboot")
@click.argument("names", metavar="[MACHINE]...", nargs=-1, shell_complete=complete.machines)
@click.option("--all", "all_", is_flag=True, help="Reboot all machines, beginning with one that has no database.")
@click.option(
    "--cancel", is_flag=True, help="Cancel the current round of reboots or security updates, even if it has halted."
)
@click.option(
    "--force",
    is_flag=True,
    help="Reboot even if the services do not work elsewhere, could not start again, or are migrating. A machine that"
    " a round has skipped installs its updates.",
)
@no_block_option
@answers
@pass_session
def machine_reboot(
    session: ClientSession, names: tuple[str, ...], all_: bool, cancel: bool, no_block: bool, force: bool = False
) -> Answer:
    """Drain and reboot machines, one at a time.

    Each machine holds the reboot lock until it and its units are healthy again. If a machine does not come back, no
    others are rebooted. The blockers of `release policy` apply, but its update windows do not. The cluster
    continues if you interrupt the command. Running releases, restores, backups and jobs are named, but not waited for.
    A start that is at work on data is waited for.
    """
    if bool(names) + all_ + cancel != 1:
        die("name the machines to reboot, or use either --all or --cancel", USAGE)
    if cancel:
        return Answer(
            msgspec.to_builtins(session.fetch(machine_verbs.CANCEL_REBOOTS.query())),
            "no further machine reboots in this round",
        )
    for text in session.fetch(machine_verbs.OUTAGES.query(machines=list(names), all=all_, force=force)):
        warn(text)
    begun = session.fetch(machine_verbs.REBOOT.query(machines=list(names), all=all_, force=force))
    if no_block:
        return Answer(msgspec.to_builtins(begun), _describe(begun), hint="'argosy machine updates' shows the progress")
    with stated(session):
        end = _RoundFollower(session, begun).follow().round
    if (end.number, end.state) != (begun.number, "done"):
        return Answer(msgspec.to_builtins(end), error=_describe(end), status=FAILED)
    return Answer(msgspec.to_builtins(end), f"rebooted {', '.join(begun.left)}")


class _RoundFollower(Follower[Updates]):
    """Prints the steps of a round until it ends."""

    def __init__(self, session: ClientSession, begun: RoundStatus) -> None:
        super().__init__(session)
        self.pause_s = POLL_S
        self.patience_s = RETURN_S  # the host that answers may reboot, too
        self._number = begun.number
        self._shown = ""
        self._show(begun)

    def question(self) -> Query[Updates]:
        return machine_verbs.UPDATES.query()

    def may_pass(self, error: Exception) -> bool:
        return True  # a host that is shutting down or starting may answer with any error

    def observe(self, updates: Updates) -> Pulse:
        if (updates.round.number, updates.round.state) != (self._number, "running"):
            return Pulse.FINISHED
        self._show(updates.round)
        return Pulse.ACTIVE

    def advice(self) -> Advice:
        return Advice(f"round {self._number} of reboots", "argosy machine updates", CANCEL)

    def _show(self, status: RoundStatus) -> None:
        if status.reason != self._shown:
            self._shown = status.reason
            click.echo(status.reason, err=True)


def _describe(status: RoundStatus) -> str:
    text = f"round {status.number}, of {status.subject}, is {status.state}"
    return show.cell(f"{text}: {status.reason}; '{CANCEL}' ends it" if status.left else text)


@click.command("updates")
@click.argument("choice", type=click.Choice(["enable", "disable"]), required=False)
@click.option(
    "--soak",
    metavar="TIME",
    help="How long the first updated machine must run before the next is updated; initially 10min.",
)
@click.option("--now", is_flag=True, help="Begin a round now, and let it ignore the windows. The soak still applies.")
@click.option(
    "--window",
    "windows",
    multiple=True,
    help="When machines may update and reboot, like 'Sun 02:00 Europe/Berlin for 4h'; repeatable. '' for any time. "
    "These replace the earlier windows.",
)
@answers
@pass_session
def machine_updates(
    session: ClientSession, choice: str | None, soak: str | None, now: bool = False, windows: tuple[str, ...] = ()
) -> Answer:
    """Show, enable or disable the distribution's security updates.

    Machines install them with unattended-upgrades, one at a time, and reload, restart or reboot what still runs
    the old files. Packages are not rolled back. `release policy` has the same windows, and further blockers.
    """
    if now and choice == "disable":
        die("--now cannot be used with disable", USAGE)
    changes: dict[str, object] = {"security_updates": choice == "enable"} if choice else {}
    if windows:
        changes["windows"] = [text for text in windows if text]
    try:
        changes |= {"soak": syntax.duration(soak)} if soak else {}
    except ValueError as error:
        die(f"--soak: {error}", USAGE)
    warnings = session.fetch(machine_verbs.OUTAGES.query(all=True, is_automatic=True)) if choice == "enable" else []
    stored = session.fetch(release_verbs.POLICY.query(policy=changes)).windows if changes else ()
    if choice == "enable" and not stored:
        warnings.append("machines may reboot at any time; 'argosy machine updates --window' limits that")
    if now:
        session.fetch(machine_verbs.REBOOT.query(for_updates=True))
    updates = session.fetch(machine_verbs.UPDATES.query())
    warnings.extend(map(show.cell, list(_unpatched(updates))[: show.PROBLEMS_SHOWN]))
    lines = [*_likeness(updates), f"security updates are {'enabled' if updates.enabled else 'disabled'}"]
    lines += [show.cell(f"windows: {'; '.join(stored) or 'any time'}")] if windows else []
    lines += [_describe(updates.round)] if updates.round.number else []
    lines += [_next_round(updates)] if updates.enabled and not updates.round.left else []
    return Answer(msgspec.to_builtins(updates), Table.of(updates.machines, _COLUMNS), *lines, warnings=warnings)


def _next_round(updates: Updates) -> str:
    if updates.quarantined:
        return show.cell(f"no round begins while {some(updates.quarantined)} is in quarantine; see 'argosy doctor'")
    if updates.next_round_at is None:
        return "the next round begins when a machine finds an update; with --now, they all look at once"
    if updates.next_round_at <= time.time() + POLL_S:
        return "the next round begins now"
    begins = time.strftime("%H:%M %Z", time.localtime(updates.next_round_at))
    return f"the next round begins at {begins}; 'argosy machine updates --now' begins it now"


def _unpatched(updates: Updates) -> Iterator[str]:
    """Say what the updates do not reach, the most serious first."""
    systems = {row.machine: row.distribution for row in updates.machines if row.distribution is not None}
    images = [machine for machine, system in systems.items() if system.is_image]
    if images and updates.enabled:
        yield f"{some(images)}: the system image gets security updates only with a release; see 'argosy os build'"
    yield from (f"{machine}: {system.problem}" for machine, system in systems.items() if system.problem)
    for machine, system in systems.items():
        yield from (f"{machine}: the update of {name} is skipped: {why}" for name, why in system.skipped.items())
    for machine, system in systems.items():
        if system.outdated:
            yield f"{machine}: still running replaced files: {', '.join(system.outdated)}"


def _likeness(updates: Updates) -> Iterator[str]:
    """Say whether the machines have the same packages, as far as that is known."""
    known = [machine for group in updates.alike for machine in group]
    if len(updates.alike) > 1:
        usual = updates.alike[0]
        yield show.cell(f"the packages of {some(known[len(usual) :])} differ from those of {some(usual)}")
    elif len(known) == len(updates.machines) > 1:
        yield "the machines are alike: they have the same versions of the same packages"
    elif len(known) > 1:
        yield show.cell(f"{some(known)} have the same packages; those of the other machines are not known")
