"""Decides which troubles are the expected result of planned work, and so raise no alarm.

Work excuses only what it has displaced, and each rule yields an :class:`Excuse`, which has a limit.
Troubles are marked and not dropped, so that a deployment does not resolve an outage that was reported. An excuse
lasts a little longer than its drain or reboot lock, because update agents release the lock at boot.
See docs/decisions/monitoring.md#alerts-are-rare-and-complete.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from ..apps import maintenance
from ..apps.records import AppRecord, Change, Contents, Phase, Stage
from ..ingress.claims import family
from ..records import Orders, RolloutPhase, RolloutRecord
from ..storage.daemons import STORAGE_UNITS
from ..storage.status import Health, StorageStatus
from ..updates import rounds
from .applications.held_applications import is_held
from .data.overdue_backups import REBOOT_WAIT_S
from .excuses import DEGRADED_S, MOVE_S, REGROUP_S, SERVICE_S, WORK_S, Excuse, excused
from .trouble import Kind, Subject, Trouble, id_of

#: Seconds for which a new service may wait for its image.
_PULL_S = 1800.0
#: Seconds for which a machine still counts as out of service, because a script may end that before it has booted.
RETURN_S = 45.0
#: What a unit goes through while it is replaced or moved.
_TRANSITIONS = (Kind.UNIT_UNPLACED, Kind.UNIT_UNHEALTHY, Kind.ROUTE_DOWN)
#: What may also happen to a unit while a service that it needs is away.
_CRASHES = (Kind.RESTART_LOOP, Kind.UNIT_FAILED)
#: The kinds of troubles that can take a site down.
OUTAGES = _TRANSITIONS + _CRASHES


@dataclass(frozen=True, slots=True)
class Application:
    """What is being done to an application."""

    record: AppRecord
    #: The contents of its newest release.
    newest: Contents
    #: One of its services is waiting or starting, and has not failed.
    has_pending_service: bool
    #: The rollouts that are in progress, by part.
    rollouts: Mapping[str, RolloutRecord] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Absence:
    """A machine was out of service."""

    orders: Orders
    until: float


@dataclass(frozen=True, slots=True)
class Work:
    """The planned work in a cluster."""

    now: float
    #: The orders of the machines that are drained or rebooting, by name.  Holding the reboot lock counts as a drain.
    machines: Mapping[str, Orders]
    #: The applications that have troubles, by name.
    applications: Mapping[str, Application]
    storage: StorageStatus
    has_reboot_round: bool
    #: The machines that have returned to service within ``DEGRADED_S``, by name.
    returned: Mapping[str, Absence] = field(default_factory=dict)
    #: By a trouble's id, the machines whose absence or loss may have caused it. Without an entry, any may have.
    origins: Mapping[str, Collection[str]] = field(default_factory=dict)
    #: The excuses of operations on volumes, by application, or by the unit or template that belongs to none.
    volumes: Mapping[str, Sequence[Excuse]] = field(default_factory=dict)
    #: When the round of reboots began, or last finished a turn.
    round_since: float = 0.0
    #: Since when the storage has accepted no writes.
    blocked_since: float | None = None
    #: The names of the storage's new members. They have no copies yet, and so none that could be missing.
    joining_members: Collection[str] = ()


def marked(troubles: Sequence[Trouble], work: Work) -> list[Trouble]:
    """Return the troubles, with ``is_planned`` set on those that the work explains."""
    judge = _Judge(troubles, work)
    found = []
    for trouble in troubles:
        if _is_wanted(trouble, work.applications.get(trouble.app)):
            found.append(replace(trouble, is_planned=True))
        else:
            found.append(excused(trouble, judge.excuses(trouble), work.now))
    return found


def _is_wanted(trouble: Trouble, app: Application | None) -> bool:
    """Return whether a person has asked for the outage itself, by opening a window or removing the application."""
    if app is None or trouble.kind not in OUTAGES:
        return False
    record = app.record
    if record.deployment is not None and record.deployment.phase is Phase.REMOVING:
        return trouble.kind in _TRANSITIONS
    return record.window is not None and not record.window.release and _is_behind_window(trouble, app)


def _is_behind_window(trouble: Trouble, app: Application) -> bool:
    if maintenance.is_left_open(app.record):
        return False
    return trouble.kind in _TRANSITIONS or family(trouble.unit) in app.newest.parts


class _Judge:
    def __init__(self, troubles: Sequence[Trouble], work: Work) -> None:
        self._work = work
        # A reboot that has gone wrong explains nothing any more.
        is_stuck = any(trouble.kind in (Kind.REBOOTS_HALTED, Kind.LOCK_OVERDUE) for trouble in troubles)
        self._away = {name: orders for name, orders in work.machines.items() if _is_by_hand(orders) or not is_stuck}
        for name, absence in work.returned.items():
            if not is_stuck and work.now < absence.until + RETURN_S:
                self._away[name] = absence.orders
        self._lost: set[str] = set()
        for name in (trouble.name for trouble in troubles if trouble.kind is Kind.MACHINE_LOST):
            orders = self._away.get(name)
            if orders is None or orders.rebooting or not _is_by_hand(orders):
                self._lost.add(name)
                self._away.pop(name, None)
        self._failing = {
            family(trouble.unit) for trouble in troubles if trouble.kind in (*_CRASHES, Kind.UNIT_UNHEALTHY)
        }

    def excuses(self, trouble: Trouble) -> Iterator[Excuse]:
        """Yield the excuses for a trouble, including those that have ended."""
        if trouble.kind in (Kind.MACHINE_LOST, Kind.MACHINE_PROBLEM) and trouble.subject is Subject.MACHINE:
            yield from self._of_absence(trouble.name, SERVICE_S, WORK_S)
        elif trouble.id == id_of(Kind.STORAGE, "copies"):
            yield from self._of_missing_copies()
        elif trouble.id == id_of(Kind.STORAGE, "writes"):
            yield from self._of_blocked_writes()
        elif trouble.kind in _CRASHES and trouble.unit in STORAGE_UNITS and trouble.count == 1:
            # If the daemon does not recover, the round halts, and that alert names the update.
            yield from self._of_turn(trouble.machine)
        elif trouble.kind is Kind.BACKUP_OVERDUE:  # A scheduled backup waits for reboots.
            for machine, orders in self._away.items():
                yield from () if _is_by_hand(orders) else self._of_absence(machine, 0.0, REBOOT_WAIT_S)
        elif is_held(trouble):
            yield Excuse(trouble.since or 0.0, WORK_S)
        elif trouble.kind in OUTAGES:
            yield from self._work.volumes.get(trouble.app or family(trouble.unit), ())
            app = self._work.applications.get(trouble.app)
            if app is not None:
                yield from _of_release(trouble, app)
            origins = self._work.origins.get(trouble.id, {*self._away, *self._lost})
            if self._lost.isdisjoint(origins) and self._may_follow_from_move(trouble, app):
                for machine in origins:
                    yield from self._of_absence(machine, MOVE_S, WORK_S)

    def _may_follow_from_move(self, trouble: Trouble, app: Application | None) -> bool:
        if trouble.kind is Kind.UNIT_UNPLACED:
            return True
        if app is not None:
            return app.has_pending_service
        is_site = trouble.subject is Subject.ROUTE or trouble.id == id_of(Kind.ROUTE_DOWN)
        return is_site and family(trouble.unit) not in self._failing

    def _of_absence(self, machine: str, by_hand_s: float, by_updater_s: float) -> Iterator[Excuse]:
        """Yield the excuses of a machine's drain, with one of the limits, and of its turn in a round of reboots."""
        orders = self._away.get(machine, Orders())
        if orders.drain is not None and _is_by_hand(orders):
            yield Excuse(orders.drain.since, by_hand_s)
        elif orders.drain is not None:  # The updater stops the last units at the deadline.
            yield Excuse(orders.drain.deadline, by_updater_s)
        yield from self._of_turn(machine)

    def _of_turn(self, machine: str) -> Iterator[Excuse]:
        turn = self._away.get(machine, Orders()).turn
        if turn is not None and turn.deadline and not turn.is_over:
            limit_s = rounds.RETURN_S if turn.boot_id else rounds.INSTALL_S
            yield Excuse(turn.deadline - limit_s, limit_s)

    def _of_blocked_writes(self) -> Iterator[Excuse]:
        """Yield a short excuse if members are away as planned, and nothing is wrong with any other."""
        work = self._work
        members = work.storage.members
        away = {member.name for member in members if self._is_excused(member.name)}
        ailing = {member.name for member in members if member.problem}
        if work.blocked_since is not None and away and ailing <= away:
            yield Excuse(work.blocked_since, REGROUP_S)

    def _is_excused(self, member: str) -> bool:
        return any(self._work.now < excuse.until for excuse in self._of_absence(member, DEGRADED_S, DEGRADED_S))

    def _of_missing_copies(self) -> Iterator[Excuse]:
        work = self._work
        members = work.storage.members
        absences = {member.name: list(self._of_absence(member.name, DEGRADED_S, DEGRADED_S)) for member in members}
        down = [member.name for member in members if not member.is_up and member.name not in work.joining_members]
        if down:
            if all(map(self._is_excused, down)):
                yield from absences[down[0]]
            return
        # A member that has returned is catching up.
        for name, excuses in absences.items():
            yield from excuses
            if work.storage.health is Health.REPAIRING and name in work.returned:
                yield Excuse(work.returned[name].until, DEGRADED_S)
        if work.has_reboot_round:
            yield Excuse(work.round_since, DEGRADED_S)


def _is_by_hand(orders: Orders) -> bool:
    return orders.drain is not None and orders.drain.by is None


def _of_release(trouble: Trouble, app: Application) -> Iterator[Excuse]:
    """Yield the excuses of a release's window, and of its steps unless it has failed.

    While a release only pulls images or runs a job, the live services must work.
    """
    record = app.record
    release = record.releases[-1]
    if record.window is not None and _is_behind_window(trouble, app):
        yield Excuse(max(record.window.since, release.began), WORK_S)
    deployment = record.deployment
    if deployment is None or trouble.kind not in _TRANSITIONS or (release.failure and not release.is_canceled):
        return
    service = family(trouble.unit)
    if deployment.stopping_since:
        yield Excuse(deployment.stopping_since, WORK_S)
    if deployment.phase is Phase.FETCHING and release.changes.get(service) is Change.CREATE:
        yield Excuse(release.began, _PULL_S)
    for name, progress in deployment.progress.items():
        if trouble.kind is Kind.UNIT_UNPLACED and name != service:
            continue
        rollout = app.rollouts.get(name)
        if rollout is not None and rollout.phase in (RolloutPhase.WAITING, RolloutPhase.PAUSED):
            continue
        part = app.newest.parts.get(name)
        is_replaced = part is not None and not part.is_job and progress.stage not in (Stage.PLACED, Stage.DONE)
        may_not_listen = (
            name == service and trouble.subject is Subject.ROUTE and release.changes.get(name) is Change.CREATE
        )
        if is_replaced or may_not_listen or release.is_canceled:
            changes = rollout.changed.values() if rollout is not None else ()
            yield Excuse(max([progress.since, *changes]), WORK_S)
