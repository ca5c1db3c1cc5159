"""Commands that change what runs: scale, update, rollback, plan, apply."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from actors.operator.arguments import UnitFile
from actors.operator.verbs import deploy as deploy_verbs
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.deploy import PlanArguments
from fleet.deploy.pruning import set_name
from fleet.unitfile import names

from ..output import show
from ..output.show import Answer, Table
from ..session import FAILED, TIMED_OUT, USAGE, Session, die, print_json, warn
from ..units.arguments import as_name
from ..units.origins import origin_of
from .options import answers, as_json_option, lists, no_block_option, pass_session
from .unit import read_file, unit

#: Phases of a rollout that only an operator ends, or nobody.
_SETTLED = ("done", "rolled-back", "failed", "paused", "waiting")
#: Files in a directory that `plan` and `apply` read.
_PATTERNS = ("*.service", "*.timer", "*.container")
#: Seconds between two looks at a rollout.
LOOK_S = 0.3
_VERSION_COLUMNS: show.Columns = [
    ("VERSION", show.short("hash")),
    ("TIME", lambda row: show.stamp(row["at"]) if row["at"] else "-"),
    ("STATE", "state"),
]
_PLAN_COLUMNS = [("UNIT", "unit"), ("CHANGE", "change"), ("MACHINE", "machine"), ("DETAIL", "reason")]


@unit.command("scale")
@click.argument("template", callback=as_name)
@click.argument("count", type=click.IntRange(0, 9_999))
@no_block_option
@answers
@pass_session
def unit_scale(session: Session, template: str, count: int, no_block: bool) -> Answer:
    """Run COUNT instances of a template, like api@.

    They are numbered from 1; those with higher numbers are destroyed.
    """
    answer = session.call(deploy_verbs.SCALE(unit=template, count=count))
    if answer["running"] and not no_block:
        session.call(unit_verbs.START(units=answer["running"], within=session.timeout), session.timeout + 5)
    gone = f"; destroyed: {', '.join(answer['destroyed'])}" if answer["destroyed"] else ""
    return Answer(answer, f"{answer['template']}: {count} instances{gone}")


@unit.command("update")
@click.argument("files", nargs=-1, required=True, type=click.Path())
@click.option("--policy", default="", help='Instead of the file\'s Update=, like "parallel 2, canary 1, monitor 30s".')
@no_block_option
@as_json_option
@pass_session
def unit_update(session: Session, files: tuple[str, ...], policy: str, no_block: bool, as_json: bool) -> None:
    """Replace the files of units, instance by instance.

    Instances that do not become healthy return to their old file.  Exits with 1 when an update was rolled
    back, paused or failed.
    """
    answer = session.call(deploy_verbs.UPDATE(files=[read_file(f) for f in files], policy=policy))
    rows = [
        _watch(session, row["unit"], no_block, as_json) if row["change"] in ("rollout", "under way") else row
        for row in answer["units"]
    ]
    _outcome(rows, warnings=answer["warnings"]).print(as_json)


@unit.command("rollback")
@click.argument("name", callback=as_name)
@click.option("--to", default="", help="A prefix of a version's hash, as `unit versions` shows it.")
@no_block_option
@as_json_option
@pass_session
def unit_rollback(session: Session, name: str, to: str, no_block: bool, as_json: bool) -> None:
    """Return a unit to its last good version.

    During a rollout that is the version before it.
    """
    row = session.call(deploy_verbs.ROLLBACK(unit=name, to=to))
    if row["change"] == "rollout":
        row = _watch(session, row["unit"], no_block, as_json)
    is_return = row.get("phase") in ("rolled-back", "rolling-back")
    _outcome([row], good=("rolled-back",) if is_return else ("done", "waiting")).print(as_json)


@unit.command("rollout")
@click.argument("name", callback=as_name)
@click.argument("action", default="status", type=click.Choice(["status", "pause", "resume", "promote"]))
@answers
@pass_session
def unit_rollout(session: Session, name: str, action: str) -> Answer:
    """Show, pause or resume the update of a unit.

    `promote` ends the wait of an update that watches its canaries.
    """
    row = session.call(deploy_verbs.ROLLOUT(unit=name, action=action))
    return Answer(row, Table([row], show.ROLLOUT_COLUMNS))


@unit.command("versions")
@click.argument("name", callback=as_name)
@lists
@pass_session
def unit_versions(session: Session, name: str) -> Answer:
    """List the versions of a unit's file, and whether they worked."""
    rows = session.call(deploy_verbs.VERSIONS(unit=name))
    return Answer(rows, Table(rows, _VERSION_COLUMNS))


def _watch(session: Session, name: str, no_block: bool, is_quiet: bool) -> dict[str, Any]:
    """Follow a rollout until it settles: a bar in a terminal, a line for each change when piped."""
    from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeElapsedColumn

    from ..output.screen import console

    deadline = time.monotonic() + session.timeout
    columns = (
        TextColumn("{task.description}", markup=False),
        BarColumn(),
        MofNCompleteColumn(),
        TimeElapsedColumn(),
        TextColumn("{task.fields[detail]}", markup=False),
    )
    has_bar = console.is_terminal and not is_quiet
    printed = ""
    with Progress(*columns, console=console, transient=True, disable=not has_bar) as bar:
        task = bar.add_task(name, detail="")
        while True:
            row: dict[str, Any] = session.call(deploy_verbs.ROLLOUT(unit=name))
            if row["phase"] in _SETTLED or no_block:
                return row
            detail = f"{row['phase']}: {row['reason']}"
            bar.update(task, completed=row["changed"], total=max(1, row["targets"]), detail=detail)
            if detail != printed and row["reason"] and not has_bar and not is_quiet:
                click.echo(f"{name}: {detail}")
                printed = detail
            if time.monotonic() > deadline:
                die(f"{name}: {detail}; it goes on: argosy unit rollout {name}", TIMED_OUT)
            time.sleep(LOOK_S)


def _outcome(
    rows: list[dict[str, Any]], good: tuple[str, ...] = ("done", "waiting"), warnings: tuple[str, ...] = ()
) -> Answer:
    """How updates ended; a failure if one settled in another phase than the ``good`` ones."""
    phases = {row["phase"] for row in rows if "phase" in row}
    has_failed = any(phase in _SETTLED and phase not in good for phase in phases)
    return Answer(rows, Table(rows, show.ROLLOUT_COLUMNS), warnings=warnings, status=FAILED if has_failed else 0)


# -- plan and apply -----------------------------------------------------------------------------------


def plan_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """The files that `plan` and `apply` read, and what they make up."""
    for option in (
        click.option("--prune", is_flag=True, help="Destroy this application's units whose files are gone."),
        click.option(
            "--set",
            "group",
            default="",
            help="The set that these files make up, from wherever they are applied; default: the directory's name.",
        ),
        click.argument("paths", nargs=-1, required=True, type=click.Path(exists=True)),
    ):
        command = option(command)
    return command


def _arguments(paths: tuple[str, ...], group: str, prune: bool) -> PlanArguments:
    """What hosts take for a plan: unit files, those in directories too, the name of the set, and its origin."""
    found: list[UnitFile] = []
    for path in map(Path, paths):
        inside = sorted(file for pattern in _PATTERNS for file in path.glob(pattern)) if path.is_dir() else [path]
        if not inside:
            die(f"{path}: there are no unit files ({', '.join(_PATTERNS)})", USAGE)
        found += [read_file(str(file)) for file in inside]
    folder = next((Path(path).resolve().name for path in paths if Path(path).is_dir()), "default")
    origin = origin_of([Path(path) for path in paths], named=bool(group))
    return PlanArguments(found, set=group or set_name(folder), prune=prune, origin=origin)


def _plan(session: Session, arguments: PlanArguments, needs_origin: bool) -> dict[str, Any]:
    """Ask for a plan.  ``needs_origin``: it prunes without ``--set``, which hosts before 0.3.0 do by name alone."""
    plan: dict[str, Any] = session.call(deploy_verbs.PLAN.of(arguments))
    if needs_origin and "application" not in plan:
        given = {names.parse(file.name).full for file in arguments.files}
        destroyed = [row["unit"] for row in plan["rows"] if row["change"] == "destroy"]
        if pruned := [unit for unit in destroyed if names.parse(unit).template not in given]:
            die(
                f"--prune: nothing was changed, because this host's version cannot tell whether {', '.join(pruned)} "
                "belong to another application. If they do, give each application its own set with --set NAME; "
                f"if not, '--set {arguments.set}' destroys them",
                USAGE,
            )
    return plan


@unit.command("plan")
@plan_options
@as_json_option
@pass_session
def unit_plan(session: Session, paths: tuple[str, ...], group: str, prune: bool, as_json: bool) -> None:
    """Show what `apply` would change, and where units would run.

    Exits with 0 if nothing would change, with 1 if something would, with 2 on an error.
    """
    arguments = _arguments(paths, group, prune)
    try:
        plan = _plan(session, arguments, prune and not group)
    except SystemExit as ended:
        raise SystemExit(USAGE if ended.code == FAILED else ended.code) from None
    print_json(plan) if as_json else _show_plan(plan)
    if plan["changes"]:
        raise SystemExit(FAILED)


def _changed(rows: list[dict[str, Any]]) -> list[dict[str, Any]]:
    return [row for row in rows if row["change"] != "none"]


def _show_plan(plan: dict[str, Any]) -> None:
    from rich.markup import escape

    from ..output.screen import console

    for warning in plan["warnings"]:
        click.echo(f"argosy: {warning}", err=True)
    changed = _changed(plan["rows"])
    if changed:
        show.table(changed, _PLAN_COLUMNS)
    for row in changed:
        for line in row["diff"]:
            colour = "green" if line.startswith("+") else "red" if line.startswith("-") else "dim"
            console.print(f"[{colour}]{escape(line)}[/]", soft_wrap=True)
    same = len(plan["rows"]) - len(changed)
    click.echo(f"{len(changed)} to change, {same} as they are; plan {plan['token']}")


@unit.command("apply")
@plan_options
@click.option("--plan", "token", default="", help="Change it only if the changes are those that this plan showed.")
@click.option("--yes", "-y", is_flag=True, help="Do not ask, in a terminal.")
@no_block_option
@as_json_option
@pass_session
def unit_apply(
    session: Session,
    paths: tuple[str, ...],
    group: str,
    prune: bool,
    token: str,
    yes: bool,
    no_block: bool,
    as_json: bool,
) -> None:
    """Run what files or directories describe.

    New units are started, existing ones are updated by rollouts, and templates get the number of instances
    in their Replicas=.  Units that a timer starts are only stored.

    --prune refuses to act if units of the set may belong to another application; --set settles that.
    """
    arguments, needs_origin = _arguments(paths, group, prune), prune and not group
    asks = not token and not yes and not as_json and sys.stdout.isatty()
    if asks:
        plan = _plan(session, arguments, needs_origin)
        _show_plan(plan)
        if not plan["changes"]:
            return
        click.confirm("Apply these changes?", abort=True)
        token = plan["token"]
    elif needs_origin and "application" not in (plan := _plan(session, arguments, needs_origin)):
        token = token or plan["token"]  # an older host makes only the changes that were checked here
    answer = session.call(
        deploy_verbs.APPLY(arguments.files, arguments.set, arguments.prune, arguments.origin, plan=token)
    )
    for warning in () if asks else answer["warnings"]:
        warn(warning)
    new = [row["unit"] for row in answer["rows"] if row["change"] in ("create", "start") and row["machine"]]
    if new and not no_block:
        session.call(unit_verbs.START(units=new, within=session.timeout), session.timeout + 5)
    rollouts = [_watch(session, name, no_block, as_json) for name in answer["rollouts"]]
    changed = _changed(answer["rows"])
    Answer(answer, Table(changed, _PLAN_COLUMNS) if changed else "nothing to change").print(as_json)
    bad = [row for row in rollouts if row["phase"] in ("rolled-back", "failed", "paused")]
    if bad:
        die("; ".join(f"{row['unit']}: {row['phase']}: {row['reason']}" for row in bad), FAILED)
