"""The steps of ``argosy cluster takeover``. Each run begins with what the hosts say, so it can be repeated."""

from __future__ import annotations

import sys
from contextlib import suppress

import click
from msgspec.structs import replace

from actors.operator.verbs.backups.standby import TAKEOVER, TAKEOVER_RETRY
from argosy_core.rules.rebuild.records import CONFIRMATION
from argosy_core.rules.standby.orders import missing_options, needs_copies
from argosy_core.rules.standby.takeover import Choices, Plan, Survivors
from kernel.errors import outcome_of
from transport.client import UnansweredError
from transport.context import Context
from transport.errors import RemoteError

from ..following import going_on
from ..output import show
from ..output.show import Answer
from ..session import FAILED, USAGE, ClientSession, die, warn
from . import report, standby
from .followers import ADVICE, follow_applications, follow_restart
from .standby import Found


def take_over(session: ClientSession, choices: Choices, is_confirmed: bool, dry_run: bool, as_json: bool) -> Answer:
    """Order a takeover and follow it, or go on with one that was ordered before."""
    found = standby.find(session, dry_run)
    session = found.session
    if found.progress is not None or found.standing.is_ordered:
        return _resume(found, choices, dry_run)
    if found.standing.dropped:
        warn(show.cell(f"{found.standing.name} has dropped an earlier order: {found.standing.dropped}"))
    plan, refusal = standby.examine(found, choices)
    if refusal and not dry_run:
        die(show.cell(f"nothing was changed: {refusal}"), FAILED)
    _show(plan, choices, as_json)
    if dry_run:
        return report.of_dry_run(plan, refusal)
    if missing := [*missing_options(plan, choices), *([] if is_confirmed else [CONFIRMATION])]:
        if not sys.stdin.isatty():
            die(f"nothing was changed; to take over with these losses, add {' and '.join(missing)}", USAGE)
        if (decided := _ask_for_choices(plan, choices)) != choices:
            choices = decided
            plan, _ = standby.examine(found, choices)
            _show(plan, choices, as_json)
        if not is_confirmed:
            _require(f"Is {plan.first} switched off, and will it stay off until you add it again?")
        if refusal := standby.refusal_here(found):  # It may have finished booting in the meantime.
            die(show.cell(f"nothing was changed: {refusal}"), FAILED)
    _order(session, plan, choices)
    return report.of_takeover(session, plan, follow_applications(session))


def _show(plan: Plan, choices: Choices, as_json: bool) -> None:
    click.echo("\n".join(report.plan_lines(plan, choices)), err=as_json)


def _ask_for_choices(plan: Plan, choices: Choices) -> Choices:
    if plan.undecided:
        question = f"Keep the surviving volumes of {', '.join(plan.undecided)}, or restore them with the lost ones?"
        answer = click.prompt(show.cell(question), type=click.Choice([one.value for one in Survivors]), err=True)
        choices = replace(choices, survivors=Survivors(answer))
    if needs_copies(plan, choices):
        _require("The repository may have newer backups. Use the copies as they are?")
        choices = replace(choices, uses_copies=True)
    return choices


def _require(question: str) -> None:
    if not click.confirm(show.cell(question), err=True):
        die("nothing was changed", FAILED)


def _order(session: ClientSession, plan: Plan, choices: Choices) -> None:
    """Return when the standby leads. The context changes first, because the command may not live to see that."""
    before = standby.adopt(session)
    try:
        with going_on(ADVICE), suppress(UnansweredError):  # The host may restart before its answer has left.
            session.try_call(TAKEOVER(choices, plan.digest))
    except RemoteError as error:
        _put_back(before)
        die(f"nothing was changed: {error}", outcome_of(error).exit)
    _await_restart(session, plan.standby, before)


def _await_restart(session: ClientSession, name: str, before: Context | None) -> None:
    warn(show.cell(f"{name} restarts its host, and recovers the store"))
    standing = follow_restart(session)
    if standing.is_standby:
        _put_back(before)
        why = standing.dropped or "its host has restarted without the order; repeat the command"
        die(show.cell(f"{name} has not taken over, and is still the standby: {why}"), FAILED)


def _put_back(context: Context | None) -> None:
    if context is not None:
        standby.save(context)


def _resume(found: Found, choices: Choices, dry_run: bool) -> Answer:
    session, progress = found.session, found.progress
    if found.is_voter_up and progress is not None:
        warn(show.cell(f"warning: {progress.first} is running again, and may serve old data; switch it off"))
    if dry_run:
        if progress is None:
            die("a takeover has been ordered already; run the command without --dry-run to follow it", FAILED)
        return report.of_takeover(session, None, progress)
    has_new_standby = progress is not None and found.standing.standbys
    before = None if has_new_standby else standby.adopt(session)
    if progress is None:
        _await_restart(session, found.standing.name, before)
    elif progress.is_partial:
        session.fetch(TAKEOVER_RETRY.query(choices))
    return report.of_takeover(session, None, follow_applications(session))
