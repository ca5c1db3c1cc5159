"""Tells which troubles one stored record shows, from the mirrors of the control actor."""

from __future__ import annotations

from collections import Counter
from typing import NamedTuple

from actors.stored_units import template_of
from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.data_jobs import is_task
from argosy_core.rules.apps.records import APPS, AppRecord, owner_of
from argosy_core.rules.apps.rehearsals.records import REHEARSALS
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.ingress.claims import claims_of, family
from argosy_core.rules.records import (
    DONE,
    MACHINES,
    PLACES,
    ROLLOUTS,
    SECRETS,
    STATES,
    TIMERS,
    UNITS,
    VOLUMES,
    Desired,
    JobEnd,
    MachineRecord,
    PlaceRecord,
    RolloutRecord,
    StateRecord,
    TimerRecord,
    UnitRecord,
    VolumeCopy,
    key_of,
    name_in,
    names_in,
)
from argosy_core.rules.scheduling.members import Members, keep
from argosy_core.rules.troubles.applications import hung_jobs, releases, units
from argosy_core.rules.troubles.applications.missing_secrets import cannot_start_again
from argosy_core.rules.troubles.applications.units import Copy
from argosy_core.rules.troubles.data import app_backups, overdue_backups, unsafe_backups
from argosy_core.rules.troubles.data.old_copies import left_behind
from argosy_core.rules.troubles.data.rehearsals import of_drill
from argosy_core.rules.troubles.infrastructure import machines
from argosy_core.rules.troubles.trouble import Trouble
from argosy_core.rules.unitfile import names, needed_secrets, parser
from argosy_core.rules.unitfile.timers.timer import TimerSpec
from argosy_core.rules.volumes import old_copies

from ..completion import Completion
from ..conditions import PROBLEMS_MAX, MachineCondition, reach_of
from ..fleet_mirror import FleetMirror
from ..reboot_deadlines import is_rebooting
from ..secret_users import missing_secrets, specifiers_of
from ..state.app_records import rehearsals_of
from ..state.units import finished_run, is_timer

#: Seconds between two looks at the lock of a machine that is rebooting.
_REBOOT_POLL_S = 1.0


class Verdict(NamedTuple):
    """The troubles of a record; ``until``: when they change although no record does."""

    troubles: list[Trouble]
    until: float | None = None


_FINE = Verdict([])


class Examiner:
    """Applies the rules, and notes the few relations that no key expresses."""

    def __init__(self, fleet: FleetMirror) -> None:
        self._fleet = fleet
        #: what voters have said when they were asked; it replaces their records
        self.told: dict[str, MachineCondition] = {}
        #: by route: the launched units that have it
        self.routed: Members = {}
        #: by machine: the units that are placed there, and have no state yet
        self.expected: Members = {}
        #: by stored name of a secret: the units and templates that have mentioned it since it last changed
        self.secret_users: dict[str, set[str]] = {}
        #: by machine and unit: the application of each unit that is starting, as a job is while it runs
        self.starting: dict[tuple[str, str], str] = {}
        self._routes: dict[str, list[str]] = {}  # by unit
        self._targets: dict[str, str] = {}  # the service that each timer starts
        self._timed = Counter[str]()
        self._started_timers: dict[str, dict[str, TimerSpec]] = {}  # by service, then by name
        self._completion = Completion(fleet, self._timed)

    def examine(self, key: bytes, now: float) -> Verdict:
        """The troubles of a state or a placement by the key of the state, a unit, a machine, or a release."""
        verdict = self._examine(key, now)
        is_of_clone = any(key_of(CLONES, one.app) in self._fleet.items(CLONES) for one in verdict.troubles if one.app)
        return _FINE if is_of_clone else verdict  # clones exist so that things can fail in them

    def _examine(self, key: bytes, now: float) -> Verdict:
        if key.startswith(STATES):
            machine, unit = names_in(STATES, key)
            verdict = self._of_copy(machine, unit, now)
            return Verdict([*verdict.troubles, *self._of_secrets(machine, unit)], verdict.until)
        if key.startswith(key_of(UNITS, "backup")) and key.endswith(b".timer"):
            return self._of_backup_timer(name_in(UNITS, key), now)
        if key.startswith(UNITS):
            return self._of_unit(name_in(UNITS, key))
        if key.startswith(MACHINES):
            return self._of_machine(name_in(MACHINES, key), now)
        if key.startswith(REHEARSALS):
            return Verdict(of_drill(name := name_in(REHEARSALS, key), rehearsals_of(self._fleet, name)))
        if key.startswith(VOLUMES):
            return self._of_volume(key)
        if key.startswith(APPS):
            return self._of_application(name_in(APPS, key), now)
        found = self._of_rollout(key, now)
        return Verdict([found[0]], found[1]) if found is not None else _FINE

    def _of_application(self, name: str, now: float) -> Verdict:
        record = self._fleet.find(AppRecord, APPS, name)
        if record is None:
            return _FINE
        found = list(filter(None, (releases.of_app(name, record, now), app_backups.of_release(name, record, now))))
        ends = [until for _, until in found if until is not None]
        return Verdict([trouble for trouble, _ in found], min(ends, default=None))

    def copy(self, unit: str, machine: str = "") -> Copy:
        """A unit with its application, and the name of a machine."""
        return Copy(unit, app_of(self._fleet, unit), machine and self._fleet.machine_name(machine))

    def routes_of(self, unit: str) -> list[str]:
        """Return the routes of a unit that should run."""
        return self._routes.get(unit, [])

    def _of_copy(self, machine: str, unit: str, now: float) -> Verdict:
        fleet = self._fleet
        self.starting.pop((machine, unit), None)
        item = fleet.items(STATES).get(key_of(STATES, machine, unit))
        state = StateRecord.load(item.value) if item is not None else None
        if state is not None and _is_untroubled(state):
            return _FINE
        record = fleet.unit(unit)
        place = fleet.items(PLACES).get(key_of(PLACES, machine, unit))
        if record is None or place is None or record.desired is not Desired.LAUNCHED or self._is_attended(unit):
            return _FINE
        record = record.on(machine)
        if b'"blocked":true' in place.value and (state is None or not state.is_busy):
            return Verdict([units.cannot_start(self.copy(unit, machine), PlaceRecord.load(place.value).hold or "")])
        if state is None:
            return _FINE
        copy = self.copy(unit, machine)
        if copy.app and state.active == "activating":
            self.starting[machine, unit] = copy.app
        if unsafe_backups.has_flaw(record.content, state):  # also as a failure, if an earlier version wrote the file
            found = unsafe_backups.trouble(copy, record.content, state)
        elif unit.startswith("backup-") and backups.repository_in(record.content):
            found = units.of_backup(copy, record.content, state) or unsafe_backups.trouble(copy, record.content, state)
        elif is_task(record.content):
            found = app_backups.of_task(copy, record.content, state, now)
            found = found or unsafe_backups.trouble(copy, record.content, state)
        elif unit in self._timed and (repeated := units.of_repeated_job(copy, state)) is not None:
            found = repeated
        elif state.run_id != record.run_id:
            found = None
        elif (state.is_over and state.active != "failed") or self._completion.has_ended_elsewhere(unit, record, state):
            is_completed = self._completion.is_completed(unit, record, state)
            found = None if is_completed else units.exited(copy, state.since, state.last_exit)
        else:
            found = units.of_state(copy, state, now)
        until = units.changes_at(state, now)
        if found is None and state.active == "activating" and state.sub == "start" and unit in self._timed:
            overdue = hung_jobs.overdue_at(self._started_timers.get(unit, {}).values(), state.since)
            found = hung_jobs.hung(copy, state) if overdue is not None and overdue <= now else None
            until = until or (overdue if found is None else None)
        return Verdict([found] if found is not None else [], until)

    def _of_secrets(self, machine: str, unit: str) -> list[Trouble]:
        fleet = self._fleet
        record = fleet.unit(unit)
        if record is None or record.desired is not Desired.LAUNCHED or "Secret" not in record.on(machine).content:
            return []
        mentioned = needed_secrets.mentioned(unit, record.on(machine).content, specifiers_of(fleet, machine))
        for name in mentioned:
            self.secret_users.setdefault(name, set()).add(template_of(unit) or unit)
        if all(key_of(SECRETS, name) in fleet.items(SECRETS) for name in mentioned):
            return []
        missing = missing_secrets(fleet, unit, machine)
        if not missing or self._is_attended(unit):
            return []
        state = fleet.states_of(unit, machine).get(machine)
        if state is None or state.active != "active":  # A start that fails is a trouble of its own.
            return []
        return [cannot_start_again(self.copy(unit, machine), secret) for secret in missing]

    def _of_unit(self, unit: str) -> Verdict:
        fleet = self._fleet
        record = self._fleet.unit(unit)
        if record is None or record.desired is not Desired.LAUNCHED or is_timer(unit) or names.parse(unit).is_template:
            self._note_routes(unit, [])
            return _FINE
        self._note_routes(unit, [claim.route for claim in claims_of(unit, record.content)])
        if fleet.has_state(unit) or self._is_attended(unit) or self._completion.is_completed(unit, record, None):
            return _FINE
        placed_on = fleet.machines_of(unit)
        for machine in placed_on:
            keep(self.expected, machine, unit, True)
        if any(map(fleet.is_alive, placed_on)):
            return _FINE
        if (end := finished_run(fleet, unit, record)) is not None:  # It has done its work, so it needs no machine.
            return Verdict([units.exited(self.copy(unit), end.at)])
        if placed_on and (reach := reach_of(fleet, placed_on[0])).heard_by:
            return Verdict([units.behind_broken_link(self.copy(unit, placed_on[0]), reach)])
        volume = _first_volume(unit, record) if placed_on else ""
        return Verdict([units.unplaced(self.copy(unit, placed_on[0] if placed_on else ""), volume)])

    def _of_backup_timer(self, name: str, now: float) -> Verdict:
        fleet = self._fleet
        timer = fleet.unit(name)
        spec = _timer_spec(name, timer)
        service = fleet.unit(spec.unit) if spec is not None else None
        if (
            timer is None
            or spec is None
            or service is None
            or not overdue_backups.is_backup(spec.unit, service.content)
        ):
            return _FINE
        is_started = timer.desired is Desired.LAUNCHED
        states = fleet.states_of(spec.unit).values()
        if service.desired is Desired.LAUNCHED and any(state.is_busy or state.active == "failed" for state in states):
            return _FINE  # A run that hangs or has failed is a trouble of its own.
        end = fleet.find(JobEnd, DONE, spec.unit)
        last_success = end.at if end is not None else 0.0
        schedule = fleet.find(TimerRecord, TIMERS, name)
        if schedule is None and is_started:
            return _FINE  # The leader is about to start the timer.
        since = max(last_success, schedule.since if schedule is not None else 0.0)
        due = overdue_backups.overdue_at(spec, since)
        if due is None or now < due:
            return Verdict([], due)
        return Verdict([overdue_backups.overdue(spec, service.content, is_started, last_success)])

    def _is_attended(self, unit: str) -> bool:
        """Whether it is a one-off container whose client sees what becomes of it."""
        return bool(self._fleet.items(UNITS)[key_of(UNITS, unit)].lease)

    def _note_routes(self, unit: str, routes: list[str]) -> None:
        for route in self._routes.pop(unit, ()):
            keep(self.routed, route, unit, False)
        for route in routes:
            keep(self.routed, route, unit, True)
        if routes:
            self._routes[unit] = routes

    def note_timer(self, timer: str) -> set[str]:
        """Note which service a timer starts; returns the services that may be judged differently now."""
        before = self._targets.pop(timer, "")
        record = self._fleet.unit(timer)
        spec = _timer_spec(timer, record)
        if (others := self._started_timers.get(before, {})).pop(timer, None) and not others:
            del self._started_timers[before]
        if now := spec.unit if spec is not None else "":
            now = self._targets[timer] = now if self._fleet.unit(now) else self._fleet.stored_units().canonical(now)
            self._timed[now] += 1
            if spec is not None and record is not None and record.desired is Desired.LAUNCHED:
                self._started_timers.setdefault(now, {})[timer] = spec
        if before:
            self._timed[before] -= 1
            if not self._timed[before]:
                del self._timed[before]
        return {before, now} - {""}

    def _of_volume(self, key: bytes) -> Verdict:
        copy = self._fleet.find(VolumeCopy, VOLUMES, name_in(VOLUMES, key))
        if copy is None or (former := old_copies.origin(copy)) is None or former.was_restored:
            return _FINE
        user = self.copy(former.units[0])._replace(machine=copy.machine)
        return Verdict([left_behind(names_in(VOLUMES, key)[1], former, user)])

    def _of_machine(self, machine: str, now: float) -> Verdict:
        fleet = self._fleet
        record = fleet.find(MachineRecord, MACHINES, machine)
        if record is None:
            return _FINE
        problems, cannot_write = self.told.get(machine) or (record.problems[:PROBLEMS_MAX], record.cannot_write)
        problems = [*machines.observed_problems(fleet.verdict(machine, record)), *problems]
        found = machines.of_problems(machine, record.name, problems, cannot_write)
        if fleet.is_alive(machine) or reach_of(fleet, machine).heard_by:
            return Verdict(found)
        lost = machines.lost(machine, record.name, fleet.orders(machine), is_overdue=not is_rebooting(fleet, machine))
        if lost is None:
            return Verdict(found, until=now + _REBOOT_POLL_S)
        return Verdict([*found, lost])

    def _of_rollout(self, key: bytes, now: float) -> tuple[Trouble, float | None] | None:
        unit = name_in(ROLLOUTS, key)
        item = self._fleet.items(ROLLOUTS).get(key)
        stored = self._fleet.items(UNITS).get(key_of(UNITS, unit))
        if item is None or stored is None or item.mod <= stored.create or self.copy(unit).app:
            return None
        record = RolloutRecord.load(item.value)
        wanted = self._fleet.unit(unit)
        if record.phase.is_over and wanted is not None and wanted.hash not in (record.old, record.new):
            return None  # another file was submitted since
        return releases.of_rollout(unit, record, now)


def app_of(fleet: FleetMirror, unit: str) -> str:
    """The application that has deployed a unit or its template; empty if none has."""
    records = (fleet.unit(name) for name in (unit, family(unit)))
    return next((owner for record in records if record is not None and (owner := owner_of(record))), "")


def _is_untroubled(state: StateRecord) -> bool:
    return state.active == "active" and state.health != "failing" and not (state.restarts or state.missed_host_name)


def _timer_spec(timer: str, record: UnitRecord | None) -> TimerSpec | None:
    try:
        return parser.load_timer(timer, record.content) if record is not None else None
    except ValueError:  # another version has accepted it
        return None


def _first_volume(unit: str, record: UnitRecord) -> str:
    try:
        return next(iter(parser.load_shared(unit, record.content).volumes), "")
    except ValueError:
        return ""
