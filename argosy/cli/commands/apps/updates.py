"""Commands that update the images of applications, and show their rehearsals."""

from __future__ import annotations

import click
import msgspec

from actors.operator.verbs.apps import rehearsal as verbs
from argosy_core.rules.apps.rehearsals.records import Purpose, Run
from argosy_core.rules.apps.rehearsals.updates import problem_of, remedy
from argosy_core.rules.images.names import shortened
from argosy_core.rules.unitfile import syntax

from ...apps import rehearsals
from ...output import show
from ...output.show import Answer, ColumnsOf, Table
from ...session import FAILED, USAGE, ClientSession, die
from ..options import answers, lists, no_block_option, pass_session, tests_option
from ..own_application import Effect, ProjectCommand, application_argument, by_options

#: Seconds in which the registries must answer for all images.
REGISTRIES_S = 300.0


class _TagRow(msgspec.Struct):
    """A row of ``app update --check``, with the keys of ``--json``."""

    image: str
    units: list[str]
    live: str
    newest: str
    state: str
    detail: str
    waits_until: float | None


_TAG_COLUMNS: ColumnsOf[_TagRow] = [
    ("IMAGE", lambda row: shortened(row.image)),
    ("LIVE", lambda row: row.live[7:19]),
    ("NEWEST", lambda row: row.newest[7:19]),
    ("STATE", lambda row: row.state),
    ("DETAIL", lambda row: f"until {show.stamp(row.waits_until)}" if row.waits_until else row.detail),
]
_RUN_COLUMNS: ColumnsOf[Run] = [
    ("NUMBER", lambda row: row.number),
    ("TIME", lambda row: show.stamp(row.began)),
    ("FOR", lambda row: row.purpose),
    ("BY", lambda row: row.sponsor.name),
    ("OUTCOME", lambda row: row.outcome or "running"),
    ("RELEASE", lambda row: row.release or None),
    ("DETAIL", lambda row: row.reason if row.outcome else row.step),
]


@click.command("update", cls=ProjectCommand, effect=lambda given: Effect.READS if given["check"] else Effect.CHANGES)
@application_argument
@click.option("--check", is_flag=True, help="Only list the images, and what their tags point to now.")
@click.option("--every", metavar="CALENDAR", help="Schedule updates: daily, any value of OnCalendar=, or never.")
@click.option(
    "--min-age",
    type=syntax.duration,
    metavar="SPAN",
    help="Take only images that the cluster first saw this long ago, such as 72h. Default: as scheduled, or 0.",
)
@click.option(
    "--compare/--no-compare",
    "compares",
    default=None,
    help="Accept services without a health check if they open the same ports, answer their routes alike, and keep "
    "running. Default: as scheduled, or off.",
)
@click.option(
    "--maintenance/--no-maintenance",
    default=None,
    help="Deploy the update in a maintenance window, as `app deploy --maintenance` does. Default: as scheduled, or no.",
)
@tests_option
@no_block_option
@answers
@pass_session
def app_update(
    session: ClientSession,
    name: str,
    check: bool,
    every: str | None,
    min_age: float | None,
    compares: bool | None,
    tests: rehearsals.Tests,
    no_block: bool,
    maintenance: bool | None = None,
) -> Answer:
    """Update an application to the newest images behind its tags.

    The update is rehearsed in a sealed clone, and is deployed only if it passes and the data can be rolled back.
    Otherwise nothing changes, and the command exits with 1.  Tags never change.
    """
    if check and (every is not None or tests):
        die("--check only lists images; it cannot be combined with --every or --test", USAGE)
    when = verbs.NOW if every is None else every
    args = verbs.ScheduleArguments(name, when, rehearsals.probes(tests) or None, min_age, compares, maintenance)
    if not check:
        return rehearsals.run_or_schedule(session, Purpose.UPDATE, args, no_block)
    tags = session.fetch(verbs.CHECK.query_of(args), REGISTRIES_S)
    rehearsals.warn_of_obstacles(session, Purpose.UPDATE, args)
    rows = [
        _TagRow(
            image=tag.image.tag,
            units=list(tag.image.units),
            live=tag.image.old.partition("@")[2],
            newest="" if tag.state in ("fixed", "unknown") else tag.image.new.partition("@")[2],
            state=tag.state,
            detail=tag.detail,
            waits_until=tag.ripe or None,
        )
        for tag in tags
    ]
    problem = show.cell(problem) if (problem := problem_of(tags)) else ""
    hint = "\n".join(dict.fromkeys(remedy(tag.hold) for tag in tags if tag.state == "rejected"))
    return Answer(
        msgspec.to_builtins(rows),
        Table.of(rows, _TAG_COLUMNS),
        hint=hint,
        error=problem,
        status=FAILED if problem else 0,
    )


@click.command("rehearsals", cls=ProjectCommand, effect=by_options(Effect.READS, changing="cancel"))
@application_argument
@click.argument("number", type=click.IntRange(1), required=False)
@click.option("--cancel", is_flag=True, help="End the rehearsal that is under way, and remove its clone.")
@lists
@pass_session
def app_rehearsals(session: ClientSession, name: str, number: int | None, cancel: bool) -> Answer:
    """List an application's rehearsals, updates and backup verifications, or show the report of one."""
    if cancel and number:
        die("--cancel ends the rehearsal that is under way, and takes no number", USAGE)
    record = rehearsals.request(session, verbs.CANCEL(name) if cancel else verbs.SHOW(name))
    if number or cancel:
        run = rehearsals.find_run(name, record, number or record.runs[-1].number)
        return Answer(rehearsals.as_json(run), *rehearsals.report(name, run), rehearsals.conclusion(name, run))
    rows = [rehearsals.as_json(run) for run in record.runs]
    schedules = (rehearsals.about_schedule(name, *pair) for pair in record.schedules.items())
    outages = (rehearsals.conclusion(name, run) for run in record.runs if run.way_back)
    whole = msgspec.to_builtins({"runs": rows, "schedules": record.schedules, "verified": record.proof})
    return Answer(whole, Table.of(record.runs, _RUN_COLUMNS), *schedules, *outages)
