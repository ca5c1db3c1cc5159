"""Fetches the cluster's settings and plans, and takes the steps of a plan."""

from __future__ import annotations

from collections.abc import Sequence

import click
import msgspec

from actors.operator.verb import Query
from actors.operator.verbs import settings as settings_verbs
from actors.operator.verbs import volume as volume_verbs
from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps import rehearsal as rehearsal_verbs
from actors.operator.verbs.backups import app_backup as backup_verbs
from actors.operator.verbs.backups import rebuild as rebuild_verbs
from actors.operator.verbs.settings import PendingSetting, SettingsPlan, SettingsStep
from actors.operator.verbs.traffic import ingress as ingress_verbs
from actors.operator.verbs.traffic import network as network_verbs
from argosy_core.rules.apps.rehearsals.records import Purpose
from argosy_core.rules.settings.model import Settings

from ..apps import progress, rehearsals
from ..apps.interruptions import state_release
from ..output import volume_progress
from ..output.show import PROBLEMS_SHOWN, cell
from ..session import FAILED, USAGE, ClientSession, die, warn

#: Seconds that a plan or a step may take at least.  Repositories, providers and a new storage take minutes.
_STEP_S = 330.0
_PURPOSES = {rehearsal_verbs.UPDATE.name: Purpose.UPDATE, rehearsal_verbs.VERIFY.name: Purpose.DRILL}


def _fetch[Answer](session: ClientSession, query: Query[Answer]) -> Answer:
    try:
        return session.fetch(query, max(session.timeout, _STEP_S))
    except msgspec.ValidationError as error:
        die(f"the cluster has a setting that this client does not know ({error}); upgrade the client", FAILED)


def export_settings(session: ClientSession) -> Settings:
    """Return the cluster's settings."""
    return _fetch(session, settings_verbs.EXPORT.query())


def problems_of(session: ClientSession, settings: Settings) -> list[str]:
    """Return all that is wrong with these settings."""
    return _fetch(session, settings_verbs.PLAN.query(settings)).problems


def plan_settings(session: ClientSession, settings: Settings) -> SettingsPlan:
    """Return the plan that leads to these settings, or exit with all that is wrong with them."""
    plan = _fetch(session, settings_verbs.PLAN.query(settings))
    for problem in plan.problems:
        warn(cell(problem))
    if plan.problems:
        die("nothing was changed", USAGE)
    return plan


def show_plan(plan: SettingsPlan, err: bool = False) -> None:
    """Print the steps and the pending settings."""
    for step in plan.steps:
        click.echo(f"{cell(step.subject)}:", err=err)
        for change in step.changes:
            click.echo(f"  {cell(change)}", err=err)
        if step.warning:
            consent = f" (needs --allow {step.risk})" if step.risk is not None else ""
            click.echo(f"  ! {cell(step.warning)}{consent}", err=err)
    for pending in plan.pending:
        click.echo(_pending_text(pending), err=err)


def _pending_text(pending: PendingSetting) -> str:
    text = cell(f"{pending.subject}: pending: {pending.reason}")
    return f"{text}\n  {cell(pending.remedy)}" if pending.remedy else text


def apply_steps(session: ClientSession, steps: Sequence[SettingsStep]) -> None:
    """Take the steps in order, without any question.  Exit at the first failure, and say what is left."""
    for done, step in enumerate(steps):
        try:
            _take(session, step)
        except SystemExit, KeyboardInterrupt:
            warn(
                f"stopped at {cell(step.subject)}, after {done} of {len(steps)} steps; "
                "repeating the command continues from there"
            )
            raise
        click.echo(f"{cell(step.subject)}: applied", err=True)


def _take(session: ClientSession, step: SettingsStep) -> None:
    """Send a command, and check its answer as the command line does for that command."""
    verb = step.command.verb
    answer = session.call(step.command, max(session.timeout, _STEP_S) + step.command.args.get("within", 0))
    problems: list[str] = []
    if verb == network_verbs.ENABLE.name:
        rows = network_verbs.ENABLE.read(answer)
        problems = [f"{row.machine}: {row.detail}" for row in rows if row.state == "failed"]
    elif verb == ingress_verbs.ENABLE_WITH_PROVIDER.name:
        proxies = ingress_verbs.ENABLE_WITH_PROVIDER.read(answer)
        problems = [f"{row.machine}: {row.problem}" for row in proxies if row.problem]
    elif verb in (volume_verbs.REPLICATE.name, volume_verbs.LOCALIZE.name):
        problems = _follow_conversion(session, volume_progress.read(answer))
    elif verb == app_verbs.DEPLOY.name:
        plan = app_verbs.DEPLOY.read(answer)
        problems = _follow_release(session, plan.app, plan.release)
    elif verb == backup_verbs.BACKUP.name:
        task = backup_verbs.BACKUP.read(answer)
        for text in (f"a backup has started; 'argosy unit logs {task.unit}' shows it", *task.warnings):
            warn(cell(text))
    elif verb == rebuild_verbs.BACKUP.name:
        begun = rebuild_verbs.BACKUP.read(answer)
        for text in (f"a backup has started; 'argosy unit logs {begun.task.unit}' shows it", *begun.warnings):
            warn(cell(text))
    elif verb in _PURPOSES:
        args = msgspec.convert(step.command.args, rehearsal_verbs.ScheduleArguments)
        if args.every != rehearsal_verbs.NEVER:
            rehearsals.warn_of_obstacles(session, _PURPOSES[verb], args)
    if problems:
        die(cell("; ".join(problems[:PROBLEMS_SHOWN])), FAILED)


def _follow_release(session: ClientSession, name: str, number: int) -> list[str]:
    """Wait until a release is live; return what went wrong."""
    release = progress.await_release(session, name, number, is_quiet=True)
    state_release(session, name, has_failed=release.state == "failed")
    if release.state == "failed":
        return [f"release {number} of {name} has failed, and was rolled back: {release.reason}"]
    if release.relapse:
        return [f"release {number} of {name} is live, but does not work: {release.relapse}"]
    if not release.ended:
        return [f"release {number} of {name} waits for the promotion of its canaries; see 'argosy app status {name}'"]
    return []


def _follow_conversion(session: ClientSession, row: volume_verbs.OperationRow) -> list[str]:
    """Wait until a volume is converted and its services run; return what went wrong."""
    row = volume_progress.follow(session, row)
    if row.path:
        release = progress.await_release(session, row.volume.partition(".")[0], row.release, is_quiet=True)
        if release.state == "failed":
            return [f"{row.path}: {release.reason}"]
    if row.phase == "failed":
        return [f"{row.volume}: {row.summary}; the data is unchanged"]
    return [f"not running: {unit}" for unit in row.failing or row.starting]
