"""Follows a rehearsal that the cluster carries out, and prints its report."""

from __future__ import annotations

import time
from collections.abc import Iterator

import click
import msgspec

from actors.operator.command import Command
from actors.operator.verb import Query
from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps import rehearsal as verbs
from argosy_core.rules.apps.notes import parse_note
from argosy_core.rules.apps.rehearsals.records import Outcome, Probe, Purpose, Rehearsals, Run, Schedule
from argosy_core.rules.images.names import shortened
from argosy_core.rules.troubles.data.rehearsals import about_proof
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..following import Advice, Follower, Pulse, deadline_of
from ..output import show
from ..output.show import Answer
from ..session import FAILED, USAGE, ClientSession, die, warn
from .deployed import read_deployed
from .plan_report import Detail, PlanReport

#: Seconds for one answer, and between two attempts to reach a host.
ANSWER_S = 10.0
POLL_S = 0.3
#: Seconds in which the cluster must say what will stop a schedule.
_OBSTACLES_S = 120.0
#: The least seconds between two lines of brief output about the same step.
_PROGRESS_S = 60.0
#: The values of ``--test``: a service, and a command.
Tests = tuple[tuple[str, str], ...]


def probes(tests: Tests) -> tuple[Probe, ...]:
    """A command is for the container's shell, or is a JSON array, as in a Dockerfile."""

    def argv(command: str) -> tuple[str, ...]:
        if not command.strip():
            die("--test: the command is empty, so it would always pass", USAGE)
        try:
            return msgspec.json.decode(command, type=tuple[str, ...])
        except msgspec.DecodeError:
            return "/bin/sh", "-c", command

    return tuple(Probe(service, argv(command)) for service, command in tests)


def warn_of_obstacles(session: ClientSession, purpose: Purpose, args: verbs.ScheduleArguments) -> list[str]:
    """Print what will stop the updates or drills of an application, and return it."""
    question = verbs.OBSTACLES.query(args.name, tests=args.tests, compares=args.compares, purpose=purpose)
    try:
        obstacles = session.try_fetch(question, _OBSTACLES_S)
    except (RemoteError, ClientTimeout, UnreachableError) as error:
        obstacles = [f"it is unknown whether {args.name} can be rehearsed: {error}"]
    for obstacle in obstacles:
        warn(show.cell(f"warning: {obstacle}"))
    return obstacles


def require_live(session: ClientSession, name: str) -> None:
    """Exit unless there is something to clone, before images are built and data is imported."""
    if read_deployed(session, name) is None:
        die(f"{name} has no live release, so there is nothing to clone; deploy it once without --rehearse", FAILED)


def rehearse(
    session: ClientSession,
    release: app_verbs.DeployArguments,
    planned: PlanReport,
    tests: Tests,
    backs_up: bool,
    no_block: bool,
) -> None:
    """Rehearse a release until it has begun in production, and add the run to ``planned``.  Otherwise, exit."""
    name = release.name
    is_json = planned.detail is Detail.JSON
    for note in map(parse_note, planned.plan.notes):
        if note.is_warning:  # It may say that the data cannot be rolled back, and there is still time to cancel.
            warn(note.line)
    fields = msgspec.structs.asdict(release)
    run = session.fetch(verbs.REHEARSE.query(**fields, tests=probes(tests), backs_up=backs_up)).runs[-1]
    try:
        if not no_block:
            run = follow(session, name, run, until_release=True, is_brief=planned.detail is Detail.BRIEF)
        for line in () if is_json else report(name, run):
            click.echo(line)
    finally:
        if not run.release:
            planned.print_warnings()
    planned.plan = msgspec.structs.replace(planned.plan, release=run.release)
    planned.extra["rehearsal"] = as_json(run)
    if not run.release:
        stopped = answer(name, run)
        stopped.parts = () if stopped.error else (conclusion(name, run),)
        stopped.data = planned.as_json() | {"state": run.outcome or "rehearsing", "reason": run.reason}
        stopped.print(is_json)
        raise SystemExit(0)


def plan_of(session: ClientSession, release: app_verbs.DeployArguments, backs_up: bool) -> app_verbs.AppPlan:
    """Return the plan that a release will have after its rehearsal."""
    return session.fetch(
        app_verbs.PLAN.query_of(msgspec.structs.replace(release, backed_up="later" if backs_up else ""))
    )


def request(session: ClientSession, command: Command) -> Rehearsals:
    """Send a command that answers with an application's rehearsals."""
    return session.fetch(Query(command, Rehearsals))


def follow(session: ClientSession, name: str, run: Run, until_release: bool = False, is_brief: bool = False) -> Run:
    """Print the steps of a run until it has ended, or has begun its release."""
    if _is_followed_to_end(run, until_release):
        return run
    return find_run(name, _RunFollower(session, name, run, until_release, is_brief).follow(), run.number)


def _is_followed_to_end(run: Run, until_release: bool) -> bool:
    return run.outcome is not None or (until_release and run.release > 0)


class _RunFollower(Follower[Rehearsals]):
    """Prints each step of a run, and the reason for each restart."""

    def __init__(self, session: ClientSession, name: str, run: Run, until_release: bool, is_brief: bool) -> None:
        super().__init__(session)
        self.deadline = deadline_of(session)
        self._name = name
        self._run = run
        self._until_release = until_release
        self._is_brief = is_brief
        self._shown = run.step
        self._shown_at = time.monotonic()

    def question(self) -> Query[Rehearsals]:
        return verbs.SHOW.query(self._name, self._run.step)

    def observe(self, record: Rehearsals) -> Pulse:
        before = self._run
        run = find_run(self._name, record, self._run.number)
        self._run = run
        for restart in run.restarts[len(before.restarts) :]:
            warn(show.cell(restart))
        # A step reports its progress after a colon. Its first report is always shown.
        has_reported = self._shown.startswith(f"{run.step.partition(': ')[0]}: ")
        is_too_soon = self._is_brief and has_reported and time.monotonic() - self._shown_at < _PROGRESS_S
        if run.step != self._shown and not is_too_soon:
            warn(show.cell(run.step))
            self._shown = run.step
            self._shown_at = time.monotonic()
        return Pulse.FINISHED if _is_followed_to_end(run, self._until_release) else Pulse.ACTIVE

    def advice(self) -> Advice:
        name = self._name
        run = self._run
        rollback = f"argosy app rollback {name}"
        return Advice(
            f"rehearsal {run.number} of {name}",
            watch=f"argosy app rehearsals {name}",
            cancel=rollback if run.release else f"argosy app rehearsals {name} --cancel",
            undo="" if run.purpose is Purpose.DRILL else rollback,
        )


def find_run(name: str, record: Rehearsals, number: int) -> Run:
    """The run with this number; exits if it is not kept."""
    if (found := next((run for run in record.runs if run.number == number), None)) is None:
        die(f"{name} has no rehearsal {number}; 'argosy app rehearsals {name}' lists those that are kept", FAILED)
    return found


def as_json(run: Run) -> dict[str, object]:
    """A run with all its keys, including those that have their default values."""
    fields = msgspec.structs.asdict(run) | {"report": msgspec.structs.asdict(run.report), "sponsor": run.sponsor.name}
    return dict(msgspec.to_builtins(fields))


def report(name: str, run: Run) -> list[str]:
    """What a run has found, as lines."""
    heading = [f"rehearsal {run.number} of {name}: {run.verdict}"] if run.verdict else []
    return [*heading, *("  " * len(heading) + show.cell(shortened(line)) for line in _findings(run))]


def _findings(run: Run) -> Iterator[str]:
    found = run.report
    yield from (f"restart: {restart}" for restart in run.restarts)
    yield from (f"image: {one.tag} is now {one.new.partition('@')[2]}" for one in run.images)
    if found.seconds:
        yield f"the release took {found.seconds:g} s in the clone"
    yield from (f"job: {job} took {seconds:g} s" for job, seconds in found.jobs.items())
    yield from (f"compared: {line}" for line in found.compared)
    yield from (f"refused: {line}" for line in found.refused)
    if found.unchecked:
        yield f"warning: without a health check or a test, little is proven about {', '.join(found.unchecked)}"
    yield from (f"note: {line}" for line in found.notes)
    yield from (f"log: {line}" for line in found.log)


def conclusion(name: str, run: Run) -> str:
    """The state or the outcome of a run in one line."""
    if run.outcome is None:
        return f"rehearsal {run.number} of {name} is under way: {run.step}"
    if run.relapse and run.outcome is Outcome.LIVE:
        problem = f"release {run.release} of {name} went live, but did not work ({run.relapse})"
        return show.cell(f"{problem}. {run.way_back}".removesuffix(". "))
    if run.relapse:
        failed = f"release {run.release} of {name} has failed ({run.reason}), and the old release"
        if run.way_back:
            return show.cell(f"{failed} fails too ({run.relapse}). {run.way_back}")
        return show.cell(f"{failed} failed too ({run.relapse})")
    backup = f"backup {run.backup[:8]} of {name}" if run.backup else f"the backup of {name}"
    stopped = f"{backup} is not verified" if run.purpose is Purpose.DRILL else f"{name} was not changed"
    texts = {
        Outcome.LIVE: f"release {run.release} of {name} is live",
        Outcome.VERIFIED: f"{backup} is verified",
        Outcome.ROLLED_BACK: f"release {run.release} of {name} was rolled back: {run.reason}",
    }
    return show.cell(texts.get(run.outcome, f"{stopped}: {run.reason}"))


def answer(name: str, run: Run) -> Answer:
    """The answer of a command that has begun a run; it fails if the run has."""
    if run.outcome is None or (run.outcome.is_good and not run.relapse):
        return Answer(as_json(run), *report(name, run), conclusion(name, run))
    return Answer(as_json(run), *report(name, run), error=conclusion(name, run), status=FAILED)


def run_or_schedule(session: ClientSession, purpose: Purpose, args: verbs.ScheduleArguments, no_block: bool) -> Answer:
    """Carry out ``app update`` or ``app backup --verify``."""
    record = session.fetch((verbs.UPDATE if purpose is Purpose.UPDATE else verbs.VERIFY).query_of(args))
    if args.every == verbs.NOW:
        return answer(args.name, record.runs[-1] if no_block else follow(session, args.name, record.runs[-1]))
    schedule = record.schedules.get(purpose)
    obstacles = warn_of_obstacles(session, purpose, verbs.ScheduleArguments(args.name)) if schedule is not None else []
    data = {"schedule": msgspec.to_builtins(schedule), "warnings": obstacles}
    return Answer(data, about_schedule(args.name, purpose, schedule))


def about_schedule(name: str, purpose: Purpose, schedule: Schedule | None) -> str:
    """A schedule in one line."""
    what = f"automatic updates of {name}" if purpose is Purpose.UPDATE else f"verification of the backups of {name}"
    if schedule is None:
        return f"{what}: off"
    facts = [schedule.every, f"with the rights of {schedule.sponsor.name}"]
    facts += [f"minimum age {show.age(schedule.min_age)}"] if schedule.min_age else []
    facts += [f"tests in {', '.join(one.service for one in schedule.tests)}"] if schedule.tests else []
    facts += ["with comparison"] if schedule.compares else []
    facts += ["in a maintenance window"] if schedule.maintenance else []
    facts += [f"next at {show.stamp(schedule.due)}"] if schedule.due else []
    return show.cell(f"{what}: {'; '.join(filter(None, [*facts, schedule.problem]))}")


def drills(session: ClientSession, name: str) -> tuple[dict[str, float | None], str]:
    """When each backup was verified, with None for one that failed; and a sentence about the last success."""
    try:
        record = session.try_fetch(verbs.SHOW.query(name))
    except RemoteError:  # the application is not in this cluster
        return {}, ""
    found: dict[str, float | None] = {record.proof.backup: record.proof.time} if record.proof else {}
    for run in (run for run in record.runs if run.backup and run.outcome in (Outcome.VERIFIED, Outcome.FAILED)):
        found[run.backup] = run.ended if run.outcome is Outcome.VERIFIED else None
    return found, about_proof(name, record)
