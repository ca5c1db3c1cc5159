"""The ``argosy app`` commands. An application is a set of units that are deployed, rolled back and removed together."""

from __future__ import annotations

from pathlib import Path

import click
from msgspec import to_builtins
from msgspec.structs import replace

from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps.app import DataRollbackArguments, ReleaseRow
from argosy.control.first_versions import why_off
from argosy_core.rules.apps.records import KEEP_MAX, KEEP_MIN, RELEASES_KEPT
from argosy_core.rules.version import BACKS_UP_RELEASES
lazy from actors.operator.verbs.apps.service import RESTART
lazy from argosy_core.rules.apps.exposure import stored_routes
lazy from argosy_core.rules.apps.exposure.stored_routes import ListedRoute
lazy from argosy_core.rules.apps.project import ProjectError

from ...apps.data_checks import data_warnings, incompatible_data_option, require_usable_data
from ...apps.options import ConvertOptions, DeployOptions, PlanOptions
from ...session import FAILED, USAGE, ClientSession, die, warn
from ...usage.help import Group
from ...usage.loading import Loaders, on_demand
from .. import complete
from ..options import (
    answers,
    as_json_option,
    lists,
    no_block_option,
    no_keep_option,
    old_routes_option,
    pass_session,
    tests_option,
)
from ..own_application import READS, Effect, ProjectCommand, application_argument, by_options, preview_option
from .options import accept_option, adopt_options, as_struct, clone_option, cluster_option, project_options, pull_option
lazy from ...apps import rehearsals
lazy from ...apps.deployed import read_deployed
lazy from ...apps.deploying import loading, preparation
lazy from ...apps.deploying.previews import open_preview
lazy from ...apps.interruptions import state_release, stated
lazy from ...apps.plan_report import Detail, PlanReport
lazy from ...apps.progress import closed_port, follow_to_end, left_down
lazy from ...apps.projects import compose, conversion
lazy from ...apps.removal import count_down
lazy from ...apps.rollbacks import begin_data_rollback
lazy from ...apps.status import APP_TABLE, read_status
lazy from ...following import Advice, going_on, has_default_timeout
lazy from ...output import show
lazy from ...output.show import Answer, ColumnsOf, Table
lazy from ..backups.app import app_backup, app_backups, app_restore, back_up_now
lazy from ..logs import app_logs
lazy from ..site_outages import warn_of_outages, warn_of_starts
lazy from .clone import app_clone
lazy from .maintenance import app_maintenance
lazy from .output import describe_relapse, follow_release
lazy from .previews import app_previews, remove_preview
lazy from .services import app_cp, app_exec, app_forward, app_run, app_scale, app_start, app_stop
lazy from .updates import app_rehearsals, app_update

_ROUTE_COLUMNS: ColumnsOf[ListedRoute] = [
    ("ROUTE", lambda row: row.route),
    ("SERVICE", lambda row: row.service),
    ("PORT", lambda row: row.port),
    ("FROM", lambda row: "--route" if row.is_stored else "file"),
    ("OPTIONS", lambda row: ",".join(row.options)),
]


def _changes(row: ReleaseRow) -> str:
    """Describe what a release has changed. One from before 0.8.0 has no summary."""
    return "; ".join(row.summary) or ", ".join(f"{change} {unit}" for unit, change in row.changes.items())


_RELEASE_COLUMNS: ColumnsOf[ReleaseRow] = [
    ("RELEASE", lambda row: row.release),
    ("TIME", lambda row: show.stamp(row.began)),
    ("BY", lambda row: row.who),
    ("STATE", lambda row: row.state),
    ("CHANGES", _changes),
    ("DETAIL", lambda row: row.reason or _origin(row) or row.warning or _rehearsed(row)),
]
_verbose_option = click.option(
    "--verbose", "-v", is_flag=True, help="Show all notes, the diffs of the unit files, and every step."
)


def _origin(release: ReleaseRow) -> str:
    """Describe where a release came from if it is not an ordinary deployment, such as a backup or a rollback."""
    if release.backup:
        return f"from backup {release.backup[:8]}"
    if release.converts:
        return f"moves {release.converts} into a volume"
    if release.undoes:
        return f"rollback to {release.restores}, with the data from before {release.undoes}"
    return f"rollback to {release.restores}" if release.restores else ""


def _commit(release: ReleaseRow) -> str:
    return release.commit.label if release.commit else ""


def _rehearsed(release: ReleaseRow) -> str:
    return f"passed rehearsal {release.rehearsal}" if release.rehearsal else ""


_OTHER_COMMANDS: Loaders = {
    "exec": lambda: app_exec,
    "run": lambda: app_run,
    "stop": lambda: app_stop,
    "start": lambda: app_start,
    "scale": lambda: app_scale,
    "cp": lambda: app_cp,
    "forward": lambda: app_forward,
    "backup": lambda: app_backup,
    "backups": lambda: app_backups,
    "clone": lambda: app_clone,
    "logs": lambda: app_logs,
    "maintenance": lambda: app_maintenance,
    "rehearsals": lambda: app_rehearsals,
    "restore": lambda: app_restore,
    "update": lambda: app_update,
    "previews": lambda: app_previews,
}


@click.group(cls=Group, commands=on_demand(_OTHER_COMMANDS))
def app() -> None:
    """Deploy applications, and roll them back.

    In the folder of a project, you can leave out APP. A command that changes something allows that only in a terminal,
    and one that deletes or overwrites data never does.
    """


@app.command("convert")
@project_options
@click.option(
    "--out",
    required=True,
    type=click.Path(path_type=Path),
    metavar="DIR",
    help="The output folder, which must be new or empty.",
)
@as_struct(ConvertOptions)
def app_convert(options: ConvertOptions) -> None:
    """Convert a Compose file to unit files, and explain each choice.

    This command needs no cluster. Deploying the folder is equivalent to deploying the Compose file.
    """
    try:
        conversion.check_target(options.out)
        project = compose.read_compose(
            options.path,
            options.name,
            options.profiles,
            options.files,
            options.env_files,
            origin=options.out,
            adopt_routes=options.adopt_routes,
            changes=options.changes(),
        )
        conversion.write_folder(project, options.out)
    except ProjectError as error:
        die(str(error), USAGE)
    for line in (*loading.notes(project), *conversion.summary(project, options.out)):
        click.echo(line)


@app.command("plan")
@project_options
@clone_option
@cluster_option
@adopt_options
@accept_option
@pull_option
@click.option("--push", is_flag=True, help="Also push built and local images now, so that `deploy` does not have to.")
@as_json_option
@pass_session
@as_struct(PlanOptions)
def app_plan(session: ClientSession, options: PlanOptions) -> None:
    """Show what `deploy` would change, and why.

    Exits with 0 if nothing would change, with 1 if something would, with 2 on an error. PATH defaults to the Compose
    file in the current directory.
    """
    try:
        release, notes = preparation.for_plan(session, options)
        plan = session.fetch(app_verbs.PLAN.query_of(release))
        plan.warnings.extend(data_warnings(session, release))
    except SystemExit as ended:  # Status 1 is reserved for a plan with changes, so errors exit with 2.
        raise SystemExit(USAGE if ended.code == FAILED else ended.code) from None
    report = PlanReport(plan, Detail.of_options(options.as_json, verbose=True), notes)
    report.print_changes()
    report.print_warnings()
    Answer(report.as_json(), report.totals(), status=FAILED if plan.changes else 0).print(options.as_json)


@app.command("deploy")
@project_options
@clone_option
@cluster_option
@adopt_options
@accept_option
@pull_option
@click.option(
    "--preview",
    metavar="NAME",
    help="Deploy to the preview of this name, a sealed clone that is created if necessary, and print its URL.",
)
@click.option("--no-snapshot", is_flag=True, help="Do not snapshot replicated volumes before deploying.")
@click.option("--backup", is_flag=True, help="Back the application up first in any case, and stop if that fails.")
@click.option("--no-backup", is_flag=True, help="Do not back up local volumes before a job or a new image.")
@click.option(
    "--rehearse", is_flag=True, help="First deploy to a sealed clone with the real data; stop unless it passes."
)
@click.option(
    "--maintenance",
    is_flag=True,
    help="Answer visitors with the maintenance page, and stop the services that depend on jobs while those run.",
)
@tests_option
@incompatible_data_option
@click.option(
    "--ignore-obstacles",
    is_flag=True,
    help="Deploy even if a service would leave data behind, or could not start again because of a dependency.",
)
@_verbose_option
@no_block_option
@as_json_option
@pass_session
@as_struct(DeployOptions)
def app_deploy(session: ClientSession, options: DeployOptions) -> None:
    """Deploy a project as a new release of its application.

    The cluster pulls the images, runs the jobs that services depend on, and performs a rolling update, even if this
    command is interrupted. If a step fails, the whole release is rolled back, and the command exits with 1. In a
    terminal, PATH defaults to the Compose file in the current directory.
    """
    if options.tests and not options.rehearse:
        die("--test needs --rehearse", USAGE)
    if options.backup and options.no_backup:
        die("--backup and --no-backup exclude each other", USAGE)
    session.waits_for_quorum = True
    preview = None
    if options.preview is not None:
        options, preview = open_preview(session, options)
    release, notes = preparation.for_deployment(session, options)
    about_data = require_usable_data(session, release, options.allow_incompatible_data)
    if options.rehearse:
        plan = rehearsals.plan_of(session, release, options.backup)
    else:
        if options.backup and not why_off([BACKS_UP_RELEASES], session.machines()):
            release = replace(release, needs_backup=True)
        elif options.backup and (planned := session.fetch(app_verbs.PLAN.query_of(release))).changes:
            # A voter of the earlier version cannot let a release wait for its backup.
            release = replace(release, backed_up=back_up_now(session, release.name, planned.release))
        plan = preparation.submit(session, release)
    plan.warnings.extend(about_data)
    report = PlanReport(plan, Detail.of_options(options.as_json, options.verbose), notes)
    if preview is not None:
        report.extra |= {"preview": options.preview, "url": preview.url, "expires": preview.clone.record.expires}
    report.print_changes()
    if options.rehearse and plan.changes:
        rehearsals.rehearse(session, release, report, options.tests, options.backup, options.no_block)
    else:
        report.print_precautions()
    follow_release(session, report, options.no_block)
    if not options.pull:
        report.print_pull_hint()
    if options.maintenance and plan.changes and not options.no_block:
        # This waits for the ingresses, so that a script's next request does not get the maintenance page.
        for warning in session.fetch(app_verbs.MAINTENANCE.query(plan.app)).warnings:
            warn(show.cell(f"warning: {warning}"))
    if not options.no_block:
        problem = left_down(session, plan.app, is_unchanged=not plan.changes)
        if preview is not None and not problem:
            problem = closed_port(session, plan.app, preview.host)
        if problem:
            die(show.cell(problem), FAILED)
    if preview is not None and not options.as_json:
        click.echo(preview.url)


@app.command("rollback", cls=ProjectCommand, effect=by_options(Effect.CHANGES, destroying="data"))
@application_argument
@preview_option
@click.option(
    "--to",
    default=0,
    type=click.IntRange(0),
    help="The number of the release to roll back to; default: the previous release.",
)
@click.option(
    "--data", is_flag=True, help="Also restore the volumes to their state before the release that is being undone."
)
@click.option("--before", default=0, type=click.IntRange(0), help="With --data: the number of the release to undo.")
@click.option("--leave", multiple=True, metavar="VOLUME", help="With --data: do not roll back this volume.")
@no_keep_option
@old_routes_option
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation before replacing data.")
@_verbose_option
@no_block_option
@as_json_option
@pass_session
def app_rollback(
    session: ClientSession,
    name: str,
    to: int,
    no_block: bool,
    as_json: bool,
    data: bool = False,
    before: int = 0,
    leave: tuple[str, ...] = (),
    no_keep: bool = False,
    yes: bool = False,
    old_routes: bool = False,
    verbose: bool = False,
) -> None:
    """Roll back to an earlier release, without running its jobs.

    If a deployment is in progress, that deployment is rolled back. The earlier routes return, but a route that is
    protected now keeps its protections, and its port stays closed.

    With --data, which only administrators may use, the application is stopped, and its volumes return to their state
    before the bad release or the mistaken `argosy app restore`. The data that this replaces is kept for 7 days.
    """
    warn_of_starts(session, app=name)
    if data:
        plan, rollback = begin_data_rollback(
            session, DataRollbackArguments(name, to, before, leave, no_keep, old_routes=old_routes), yes
        )
        report = PlanReport(plan, Detail.of_options(as_json, verbose))
        report.extra["data"] = to_builtins(rollback)
    elif before or leave or no_keep:
        die("--before, --leave and --no-keep need --data", USAGE)
    else:
        plan = session.fetch(app_verbs.ROLLBACK.query(name, to=to, old_routes=old_routes))
        report = PlanReport(plan, Detail.of_options(as_json, verbose))
    if report.plan.rows:
        report.print_changes()
        follow_release(session, report, no_block)
        return
    # A plan without rows means that a release in progress was canceled.
    number = report.plan.release
    if no_block:
        result = report.as_json() | {"state": "rolling-back", "reason": ""}
        Answer(result, f"release {number} of {name} is being rolled back").print(as_json)
        return
    followed = follow_to_end(session, name, number, is_quiet=True)
    followed.print_warnings()
    state_release(session, name, has_failed=bool(followed.release.relapse))
    result = report.as_json() | {"state": followed.release.state, "reason": followed.release.reason}
    Answer(result, f"release {number} of {name} is rolled back").print(as_json)
    if followed.release.relapse:
        die(show.cell(describe_relapse(followed)), FAILED)


@app.command("list")
@lists
@pass_session
def app_list(session: ClientSession) -> Answer:
    """List the applications."""
    reply = session.fetch_reply(app_verbs.LIST.query(routes=True))
    rows = reply.value
    return Answer(reply.plain, Table.of(rows, APP_TABLE))


@app.command("status", cls=ProjectCommand, effect=READS)
@application_argument
@preview_option
@click.option("--verbose", "-v", is_flag=True, help="Also show every unit, and all advice with its remedies.")
@lists
@pass_session
def app_status(session: ClientSession, name: str, verbose: bool = False) -> Answer:
    """Show an application's sites, release, requests and services.

    Exits with 3 if the cluster has no leader, so that only the last known state can be shown.
    """
    return read_status(session, name, verbose)


@app.command("routes", cls=ProjectCommand, effect=READS)
@application_argument
@preview_option
@lists
@pass_session
def app_routes(session: ClientSession, name: str) -> Answer:
    """List the routes of an application's live release.

    A route from `deploy --route` is stored with the application, until `deploy --no-route` removes it.
    """
    deployed = read_deployed(session, name)
    if deployed is None:
        die(f"{show.cell(name)} has no live release; 'argosy app list' shows the applications", FAILED)
    rows = stored_routes.listed(name, deployed.texts)
    return Answer(to_builtins(rows), Table.of(rows, _ROUTE_COLUMNS))


@app.command("releases", cls=ProjectCommand, effect=by_options(Effect.READS, changing="order", destroying="keep"))
@application_argument
@preview_option
@click.option(
    "--keep",
    type=click.IntRange(KEEP_MIN, KEEP_MAX),
    metavar="N",
    help=f"From now on, keep only the last N releases and their images; initially {RELEASES_KEPT}.",
)
@click.option(
    "--order",
    type=click.Choice(["start-first", "stop-first"]),
    help="From now on, replace services with an HTTP route in this order, unless their files choose one.",
)
@lists
@pass_session
def app_releases(session: ClientSession, name: str, keep: int | None = None, order: str | None = None) -> Answer:
    """List the releases of an application: who changed what, and when."""
    if keep is not None:
        session.call(app_verbs.KEEP(name, keep))
    if order is not None:
        session.call(app_verbs.ORDER(name, starts_first=order == "start-first"))
    reply = session.fetch_reply(app_verbs.RELEASES.query(name))
    rows = reply.value
    commits = [("COMMIT", _commit)] if any(map(_commit, rows)) else []
    return Answer(reply.plain, Table.of(rows, [*_RELEASE_COLUMNS, *commits]))


@app.command("restart", cls=ProjectCommand)
@application_argument
@preview_option
@click.argument("services", metavar="[SERVICE]...", nargs=-1)
@click.option("--stop-first", is_flag=True, help="Stop each old container before its successor starts.")
@no_block_option
@answers
@pass_session
def app_restart(
    session: ClientSession, name: str, no_block: bool, services: tuple[str, ...] = (), stop_first: bool = False
) -> Answer:
    """Restart some or all services of an application with a rolling restart.

    Dependencies restart first, and independent services together. Jobs are not run again.
    """
    warn_of_starts(session, app=name, services=services)
    is_patient = has_default_timeout()
    query = app_verbs.RESTART.query(name, session.timeout, no_block, awaits_starts=is_patient)
    if stop_first or services:
        query = RESTART.query(name, session.timeout, no_block, services, stop_first, awaits_starts=is_patient)
    with stated(session, name, no_block), going_on(Advice(f"the restart of {name}", f"argosy app status {name}")):
        rows = session.fetch_reply(query, session.timeout + 5).plain
    return Answer(rows, Table(rows, show.UNIT_COLUMNS))


@app.command("remove")
@click.argument("name", metavar="APP", shell_complete=complete.applications)
@click.option("--preview", metavar="NAME", help="Remove only this preview of the application, if it exists.")
@click.option("--volumes", is_flag=True, help="Also delete its volumes, with all their data.")
@click.option(
    "--secrets",
    is_flag=True,
    help="Also delete its secrets; as an operator, only those from its Compose project, if it has no volume.",
)
@click.option("--yes", "-y", is_flag=True, help="In a terminal, do not count down before deleting the volumes.")
@no_block_option
@answers
@pass_session
def app_remove(
    session: ClientSession,
    name: str,
    volumes: bool,
    secrets: bool,
    no_block: bool,
    yes: bool = False,
    preview: str | None = None,
) -> Answer:
    """Remove an application with its units and releases.

    Each service stops before those that it depends on.
    Its volumes, secrets, stored routes, omissions and backup schedule are kept, and a new deployment of the same name
    uses them. Until then no backup is made, but existing backups are kept. A clone is always removed with its volumes
    and secrets.
    """
    if preview is not None:
        return remove_preview(session, name, preview, no_block)
    warn_of_outages(session, app=name)
    if volumes and not yes and show.is_for_person():
        count_down(session, name)
    query = app_verbs.REMOVE.query(name, within=session.timeout, no_block=no_block, volumes=volumes, secrets=secrets)
    reply = session.fetch_reply(query, session.timeout + 5)
    removed = reply.value
    fates = {
        "kept volumes": removed.kept_volumes,
        "deleted volumes": removed.deleted_volumes,
        "deleted secrets": removed.deleted_secrets,
    }
    lines = [f"{fate}: {', '.join(names)}" for fate, names in fates.items() if names]
    for unit, repository in removed.ended_backups.items():
        lines.append(f"{unit} makes no more backups; those in {repository} are kept")
    if removed.remembered:
        lines.append(show.cell(f"remembered for its next deployment: {', '.join(removed.remembered)}"))
    if removed.kept_secrets:
        remedy = f"an administrator deletes them with 'argosy app remove {name} --secrets'"
        warn(show.cell(f"kept secrets: {', '.join(removed.kept_secrets)}; {remedy}"))
    is_in_progress = no_block and not volumes and not secrets
    outcome = "being removed" if is_in_progress else "removed"
    return Answer(reply.plain, f"{name} is {outcome}", *lines)
