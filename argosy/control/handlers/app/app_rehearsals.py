"""Commands that request, schedule, cancel and show rehearsals; ``argosy/control/rehearsals`` carries them out."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from msgspec.structs import replace

from actors.operator.verbs.apps.app import AppArguments
from actors.operator.verbs.apps.rehearsal import (
    NEVER,
    NOW,
    RehearseArguments,
    ScheduleArguments,
    Service,
    ShowArguments,
)
from actors.pace import Pace
from argosy_core.rules import claims
from argosy_core.rules.apps import replicas, way_back
from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.harms.harm import refusal
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.apps.rehearsals import updates
from argosy_core.rules.apps.rehearsals.records import (
    CANDIDATES,
    REHEARSALS,
    Candidate,
    Outcome,
    Probe,
    Purpose,
    Rehearsals,
    Run,
    Schedule,
)
from argosy_core.rules.apps.restart_with import as_submitted
from argosy_core.rules.apps.service_names import ServiceNames, stem_of
from argosy_core.rules.backups import tasks
from argosy_core.rules.conflicts import Request
from argosy_core.rules.container.weak_checks import only_connects
from argosy_core.rules.records import key_of
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from kernel.errors import BadRequest, Failed, Missing

from ...access import Forbidden
from ...call import Call
from ...changes.admission import admit, admit_update
from ...changes.edits import EDIT_TRIES
from ...state.app_records import catch_up, contents, find_app, rehearsals_of, unchanged
from ...state.app_services import find_service, names_of, recorded_names
from ...state.units import is_timer
from ..deployment.app_contents import read_deployed
from ..deployment.app_releases import plan

#: The most tests of a run, and the characters of one.
TESTS_MAX = 20
TEST_CHARS_MAX = 1000
#: Seconds for which a question waits for the next step.
WAIT_S = 2.0
#: Seconds for which a service without a health check must keep running.
WATCH_S = 10.0
#: The greatest minimum age, in seconds.
AGE_S_MAX = 365 * 86400.0


async def rehearse(call: Call, args: RehearseArguments) -> Rehearsals:
    """Check a release as ``app.deploy`` does, and begin its rehearsal."""
    await live_app(call, args.name)
    if args.backs_up or args.needs_backup:
        _require_backups(call, args.name)
    if why := refusal((await plan(call, args)).harms):
        raise Failed(why)
    files, _ = await read_deployed(call, args)
    tests = checked_tests(ServiceNames(args.name, files.texts, recorded_names(call.fleet, args.name)), args.tests)
    texts = {unit: as_submitted(text) for unit, text in files.texts.items()}
    new = Candidate(
        texts=texts,
        replicas=args.replicas,
        reading=args.reading,
        checkout=args.checkout,
        search=args.search,
        no_snapshot=args.no_snapshot,
        backs_up=args.backs_up or args.needs_backup,
        no_backup=args.no_backup,
        kept=args.kept,
        ended=args.ended,
    )
    new = replace(new, maintenance=args.maintenance, provenance=args.provenance, ignore_obstacles=args.ignore_obstacles)
    return await _begin(
        call, args.name, Purpose.DEPLOY, tests, 0.0, commands.put(key_of(CANDIDATES, args.name), new.dump())
    )


async def update(call: Call, args: ScheduleArguments) -> Rehearsals:
    """Update an application's images now, or set the schedule of that."""
    return await _request(call, args, Purpose.UPDATE)


async def verify(call: Call, args: ScheduleArguments) -> Rehearsals:
    """Verify an application's latest backup now, or set the schedule of that."""
    await live_app(call, args.name)
    if args.every != NEVER:
        _require_backups(call, args.name)
    return await _request(call, replace(args, min_age=0.0, compares=False, maintenance=False), Purpose.DRILL)


async def cancel(call: Call, args: AppArguments) -> Rehearsals:
    """End the active run, unless its release has begun."""

    def change(record: Rehearsals, app: AppRecord) -> Rehearsals:
        if record.active is None:
            raise Missing(f"no rehearsal of {args.name} is under way")
        if app.releases[-1].rehearsal == record.active.number:
            raise Failed(
                f"the rehearsed release is already being deployed; undo it with 'argosy app rollback {args.name}'"
            )
        if call.keeps_rights and record.active.purpose is Purpose.DRILL:
            raise Forbidden("only administrators can cancel the verification of a backup")
        return _canceled(call, record, f"{call.caller} has canceled it")

    return await _edit(call, args.name, change)


async def show(call: Call, args: ShowArguments) -> Rehearsals:
    """The runs and schedules.  An administrator's tests and logs may show data that others cannot read."""

    def has_moved() -> bool | None:
        return (run := rehearsals_of(call.fleet, args.name).active) is None or run.step != args.step or None

    if args.step:
        await catch_up(call, args.name)
        await call.until(has_moved, WAIT_S)
    record = _with_way_back(call, args.name)
    if not call.keeps_rights:
        return record
    runs = (
        replace(run, tests=(), report=replace(run.report, log=(), refused=())) if run.sponsor.is_administrator else run
        for run in record.runs
    )
    schedules = {
        k: replace(one, tests=()) if one.sponsor.is_administrator else one for k, one in record.schedules.items()
    }
    return replace(record, runs=tuple(runs), schedules=schedules)


def _with_way_back(call: Call, name: str) -> Rehearsals:
    """The record with advice for the run after whose rollback the old release is still failing."""
    app = find_app(call.fleet, name)
    record = rehearsals_of(call.fleet, name)
    newest = app.releases[-1]
    if not newest.relapse:
        return record
    advice = "{}: '{}'".format(*way_back.advice(name, app, call.wall()))
    runs = (replace(run, way_back=advice) if run.release == newest.number else run for run in record.runs)
    return replace(record, runs=tuple(runs))


async def list_services(call: Call, args: AppArguments) -> list[Service]:
    """The services of the live release, as they have run."""
    fleet = call.fleet
    pace = Pace(call.actor)
    found = []
    app = find_app(fleet, args.name)
    names = names_of(fleet, args.name)
    for unit, part in contents(fleet, args.name, app.current).parts.items():
        if is_timer(unit):
            continue
        spec = replicas.instance_spec(unit, part.content)
        if spec.container is not None and spec.container.is_pod:
            continue
        states = [state for one in part.units for state in fleet.states_of(one).values()]
        is_weak = spec.health is None and only_connects(spec.container)
        has_health = not is_weak and (spec.is_checked or any(state.health != "none" for state in states))
        is_changed = unit in app.releases[-1].changes
        is_skipped = app.releases[-1].is_proven or unit in app.releases[-1].failed_setups
        is_idle = not part.units or (part.is_job and (not is_changed or is_skipped))
        seconds = [state.since - state.began for state in states if state.began]
        seconds = seconds or [run.ended - run.began for state in states for run in state.runs[-1:]]
        found.append(
            Service(
                name=names.of(unit),
                stem=stem_of(args.name, unit),
                image=spec.container.image if spec.container is not None else "",
                is_checked=not is_idle and (part.is_job or has_health),
                is_idle=is_idle,
                seconds=round(max(seconds), 1) if part.is_job and not is_idle and seconds else None,
                lag=0.0 if is_idle or part.is_job else _lag(spec, has_health, is_changed),
                only_connects=is_weak and not is_idle,
            )
        )
        await pace.spend(len(part.content))
    return found


def _lag(spec: UnitSpec, has_health: bool, is_changed: bool) -> float:
    if not has_health:
        return WATCH_S
    if is_changed:  # it has just passed its check
        return 0.0
    if spec.health is not None:
        return spec.health.interval * spec.health.retries
    return spec.container.health_interval * spec.container.health_retries if spec.container is not None else 0.0


async def live_app(call: Call, name: str) -> AppRecord:
    """The record of an application that can be cloned."""
    await catch_up(call, name)
    if not (app := find_app(call.fleet, name)).current:
        raise Failed(f"{name} has no live release, so there is nothing to clone; deploy it first")
    if await call.read(lambda store: key_of(CLONES, name) in store.live, linearizable=False):
        raise Failed(f"{name} is a clone; rehearse and update its source instead")
    return app


def _require_backups(call: Call, name: str) -> None:
    if call.keeps_rights:
        raise Forbidden("only administrators can make backups")
    if call.fleet.unit(tasks.backup_unit(name)) is None:
        raise Missing(f"no backups of {name} are set up; first run 'argosy app backup {name} REPOSITORY'")


def checked_tests(names: ServiceNames, tests: tuple[Probe, ...]) -> tuple[Probe, ...]:
    """Return the tests with the names that the project gives their services, or raise why one cannot run."""
    commands_ = ["".join(test.argv) for test in tests]
    if len(tests) > TESTS_MAX or any(not 0 < len(one) <= TEST_CHARS_MAX or "\0" in one for one in commands_):
        raise BadRequest(f"tests_max: --test takes up to {TESTS_MAX} commands of 1 to {TEST_CHARS_MAX} characters")
    return tuple(Probe(names.of_stem(find_service(names, test.service)), test.argv) for test in tests)


async def _request(call: Call, args: ScheduleArguments, purpose: Purpose) -> Rehearsals:
    name = args.name
    await live_app(call, args.name)
    if args.every == NEVER:
        return await _edit(call, name, lambda record, app: _disabled(call, record, app, purpose))
    before = rehearsals_of(call.fleet, name).schedules.get(purpose) or Schedule("", call.sponsor, 0.0, None)
    if args.tests is None and before.tests and before.sponsor.is_administrator == call.keeps_rights:
        raise BadRequest(
            f"the schedule's tests were set by {before.sponsor.name}, who has another role; give your own --test"
        )
    tests = checked_tests(names_of(call.fleet, name), before.tests if args.tests is None else args.tests)
    if not 0 <= (min_age := before.min_age if args.min_age is None else args.min_age) <= AGE_S_MAX:
        raise BadRequest("--min-age: expected a time span of up to a year, such as 72h")
    compares = before.compares if args.compares is None else args.compares
    maintenance = before.maintenance if args.maintenance is None else args.maintenance
    if args.every == NOW:
        if purpose is Purpose.UPDATE:
            admit_update(call, name)
        return await _begin(call, name, purpose, tests, min_age, compares=compares, maintenance=maintenance)
    schedule = Schedule(
        every=args.every,
        sponsor=call.sponsor,
        since=call.wall(),
        due=None,
        tests=tests,
        min_age=min_age,
        compares=compares,
        maintenance=maintenance,
    )
    try:
        schedule = updates.advanced(schedule, call.wall())
    except ValueError as error:
        raise BadRequest(f"{error}; expected daily, weekly, another value of OnCalendar=, or {NEVER}") from None
    if schedule.due is None:
        raise BadRequest(f"the calendar {args.every!r} has no time in the future")
    return await _edit(call, name, lambda record, _: record.with_schedule(purpose, schedule))


def _disabled(call: Call, record: Rehearsals, app: AppRecord, purpose: Purpose) -> Rehearsals:
    run = record.active
    if run and run.is_scheduled and run.purpose is purpose and app.releases[-1].rehearsal != run.number:
        record = _canceled(call, record, f"{call.caller} has removed its schedule")
    if purpose is Purpose.DRILL:
        record = replace(record, dismissed=record.runs[-1].number if record.runs else 0)
    return record.with_schedule(purpose, None)


async def _begin(
    call: Call,
    name: str,
    purpose: Purpose,
    tests: tuple[Probe, ...],
    min_age: float,
    *more: Operation,
    compares: bool = False,
    maintenance: bool = False,
) -> Rehearsals:
    """A scheduled run gives way to a requested one, and is repeated after it."""
    guards: list[Compare] = []

    def change(record: Rehearsals, app: AppRecord) -> Rehearsals:
        units = tuple(contents(call.fleet, name, app.current).parts)
        admission = admit(call, Request(claims.kind_of_run(purpose, is_scheduled=False), (name,), units=units))
        guards[:] = admission.guards
        if admission.canceled:  # the same record gets the new run, so the admission's steps cannot be used
            other = record.runs[-1]
            record = _canceled(call, record, f"it gave way to a command of {call.caller}")
            if other.purpose is not purpose and (schedule := record.schedules.get(other.purpose)):
                record = record.with_schedule(other.purpose, replace(schedule, due=call.wall()))
        run = Run(
            purpose=purpose,
            sponsor=call.sponsor,
            began=call.wall(),
            after=app.releases[-1].number,
            tests=tests,
            min_age=min_age,
            compares=compares,
        )
        return record.adding(replace(run, maintenance=maintenance))

    return await _edit(call, name, change, *more, more_guards=guards)


def _canceled(call: Call, record: Rehearsals, reason: str) -> Rehearsals:
    return record.with_run(replace(record.runs[-1], outcome=Outcome.CANCELED, reason=reason, ended=call.wall()))


async def _edit(
    call: Call,
    name: str,
    change: Callable[[Rehearsals, AppRecord], Rehearsals],
    *more: Operation,
    more_guards: Sequence[Compare] = (),
) -> Rehearsals:
    fleet = call.fleet
    key = key_of(REHEARSALS, name)
    for _ in range(EDIT_TRIES):
        await catch_up(call, name)
        record = change(rehearsals_of(fleet, name), find_app(fleet, name))
        guards = [unchanged(fleet, prefix, name) for prefix in (REHEARSALS, APPS)]
        steps = [commands.put(key, record.dump()), *more]
        steps += [commands.delete(key_of(CANDIDATES, name))] if record.active is None else []
        if revision := await call.transaction([*guards, *more_guards], steps):
            await fleet.catch_up(REHEARSALS, revision)
            return await show(call, ShowArguments(name))
    raise Failed(f"{name} is changing too fast; nothing was changed, try again")
