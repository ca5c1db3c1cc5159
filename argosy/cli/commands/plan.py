"""Commands that show and apply the difference between a set of unit files and the cluster."""

from __future__ import annotations

import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from actors.operator.verbs import deploy as deploy_verbs
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.deploy import PlanArguments
from argosy_core.rules.deploy.pruning import set_name

from ..files.shipping import ship_files
from ..output import show
from ..output.show import Answer, Table
from ..session import FAILED, USAGE, ClientSession, die, print_json, warn
from ..units.files import read_files, with_builds
from ..units.origins import origin_of
from .deploy import watch_rollout
from .options import as_json_option, no_block_option, pass_session

_PLAN_COLUMNS = [("UNIT", "unit"), ("CHANGE", "change"), ("MACHINE", "machine"), ("DETAIL", "reason")]


def plan_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """The options that `plan` and `apply` share."""
    for option in (
        click.option("--prune", is_flag=True, help="Destroy the units in this set whose files have been removed."),
        click.option(
            "--set",
            "group",
            default="",
            help="A name that identifies this set of files, wherever you apply them from; default: the directory's "
            "name.",
        ),
        click.argument("paths", nargs=-1, required=True, type=click.Path(exists=True)),
    ):
        command = option(command)
    return command


def _arguments(session: ClientSession, paths: tuple[str, ...], group: str, prune: bool, is_plan: bool) -> PlanArguments:
    """The arguments of a plan: the unit files, also those in directories, the name of the set, and its origin."""
    found = ship_files(session, read_files((str(Path(path)) for path in paths), with_folders=True), dry_run=is_plan)
    folder = next((Path(path).resolve().name for path in paths if Path(path).is_dir()), "default")
    origin = origin_of([Path(path) for path in paths], named=bool(group))
    return PlanArguments(
        with_builds(session, found, is_plan), set=group or set_name(folder), prune=prune, origin=origin
    )


@click.command("plan")
@plan_options
@as_json_option
@pass_session
def unit_plan(session: ClientSession, paths: tuple[str, ...], group: str, prune: bool, as_json: bool) -> None:
    """Show what `apply` would change, and where units would run.

    Exits with 0 if nothing would change, with 1 if something would, with 2 on an error.
    """
    arguments = _arguments(session, paths, group, prune, is_plan=True)
    try:
        plan = session.call(deploy_verbs.PLAN.of(arguments))
    except SystemExit as ended:
        raise SystemExit(USAGE if ended.code == FAILED else ended.code) from None
    print_json(plan) if as_json else _show_plan(plan)
    if plan["changes"]:
        raise SystemExit(FAILED)


def _changed(rows: list[dict[str, Any]]) -> list[dict[str, Any]]:
    return [row for row in rows if row["change"] != "none"]


def _show_plan(plan: dict[str, Any]) -> None:
    for warning in plan["warnings"]:
        click.echo(f"argosy: {warning}", err=True)
    changed = _changed(plan["rows"])
    if changed:
        show.table(changed, _PLAN_COLUMNS)
    for row in changed:
        show.diff(row["diff"])
    same = len(plan["rows"]) - len(changed)
    click.echo(f"{len(changed)} to change, {same} as they are; plan {plan['token']}")


@click.command("apply")
@plan_options
@click.option("--plan", "token", default="", help="Apply only if the changes still match this plan from `unit plan`.")
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
@no_block_option
@as_json_option
@pass_session
def unit_apply(
    session: ClientSession,
    paths: tuple[str, ...],
    group: str,
    prune: bool,
    token: str,
    yes: bool,
    no_block: bool,
    as_json: bool,
) -> None:
    """Create or update units to match files or directories.

    New units are started, existing ones are updated by rollouts, and templates get the number of instances
    in their Replicas=.  A unit with a timer waits for that timer.

    --prune is refused if the set's units may belong to another project. In that case, name the set with --set.
    """
    arguments = _arguments(session, paths, group, prune, is_plan=False)
    asks = not token and not yes and not as_json and sys.stdout.isatty()
    if asks:
        plan = session.call(deploy_verbs.PLAN.of(arguments))
        _show_plan(plan)
        if not plan["changes"]:
            return
        click.confirm("Apply these changes?", abort=True)
        token = plan["token"]
    answer = session.call(
        deploy_verbs.APPLY(arguments.files, arguments.set, arguments.prune, arguments.origin, plan=token)
    )
    for warning in () if asks else answer["warnings"]:
        warn(warning)
    new = [row["unit"] for row in answer["rows"] if row["change"] in ("create", "start") and row["machine"]]
    new += [unit for unit in answer.get("restarted", ()) if unit not in new]
    if new and not no_block:
        session.call(unit_verbs.START(units=new, within=session.timeout), session.timeout + 5)
    rollouts = [watch_rollout(session, name, no_block, as_json) for name in answer["rollouts"]]
    changed = _changed(answer["rows"])
    Answer(answer, Table(changed, _PLAN_COLUMNS) if changed else "nothing to change").print(as_json)
    bad = [row for row in rollouts if row["phase"] in ("rolled-back", "failed", "paused")]
    if bad:
        die("; ".join(f"{row['unit']}: {row['phase']}: {row['reason']}" for row in bad), FAILED)
