"""Decides which troubles are the expected result of planned work, and so raise no alarm.

See docs/decisions/monitoring.md#alerts-are-rare-and-complete.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from ..apps import maintenance
from ..apps.records import AppRecord, Change, Contents, Phase, Stage
from ..ingress.claims import family
from ..records import Orders
from ..storage.status import Health, StorageStatus
from .trouble import Kind, Subject, Trouble, id_of

#: Seconds after the beginning of a drain in which a site may be down because its units move.
MOVE_S = 600.0
#: Seconds for which the storage may lack a drained machine's copies, and for which it may then repair them.
DEGRADED_S = 3600.0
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


def marked(troubles: Sequence[Trouble], work: Work) -> list[Trouble]:
    """Return the troubles, with ``is_planned`` set on those that the work explains."""
    judge = _Judge(troubles, work)
    return [replace(trouble, is_planned=True) if judge.explains(trouble) else trouble for trouble in troubles]


class _Judge:
    def __init__(self, troubles: Sequence[Trouble], work: Work) -> None:
        self._work = work
        # A reboot that has gone wrong explains nothing any more, and neither does a drain beside a real failure.
        is_stuck = any(trouble.kind in (Kind.REBOOTS_HALTED, Kind.LOCK_OVERDUE) for trouble in troubles)
        self._away = {name: orders for name, orders in work.machines.items() if _is_by_hand(orders) or not is_stuck}
        for name, absence in work.returned.items():
            if not is_stuck and work.now < absence.until + RETURN_S:
                self._away[name] = absence.orders
        self._has_loss = any(
            trouble.kind is Kind.MACHINE_LOST and not self._is_serviced(trouble) for trouble in troubles
        )
        self._are_units_moving = not self._has_loss and any(self._left_within(name, MOVE_S) for name in self._away)
        self._failing = {
            family(trouble.unit) for trouble in troubles if trouble.kind in (*_CRASHES, Kind.UNIT_UNHEALTHY)
        }
        self._awaiting_volumes = {
            trouble.app or trouble.name
            for trouble in troubles
            if trouble.kind is Kind.UNIT_UNPLACED and trouble.is_planned
        }

    def explains(self, trouble: Trouble) -> bool:
        if trouble.kind in (Kind.MACHINE_LOST, Kind.MACHINE_PROBLEM):
            return self._is_serviced(trouble)
        if trouble.id == id_of(Kind.STORAGE, "copies"):
            return self._explains_missing_copies()
        if trouble.kind not in OUTAGES:
            return False
        if trouble.kind is Kind.UNIT_UNPLACED and self._away and not self._has_loss:
            return True
        if (trouble.app or family(trouble.unit)) in self._awaiting_volumes:
            return True
        app = self._work.applications.get(trouble.app)
        if app is None:
            is_site = trouble.subject is Subject.ROUTE or trouble.id == id_of(Kind.ROUTE_DOWN)
            return is_site and self._are_units_moving and family(trouble.unit) not in self._failing
        if app.record.window is not None and not maintenance.is_left_open(app.record):
            return trouble.kind in _TRANSITIONS or family(trouble.unit) in app.newest.parts
        if self._are_units_moving and app.has_pending_service:
            return True
        return trouble.kind in _TRANSITIONS and _is_being_deployed(family(trouble.unit), app)

    def _is_serviced(self, trouble: Trouble) -> bool:
        """Return whether the trouble's subject is a machine that somebody has taken out of service to work on it."""
        orders = self._away.get(trouble.name) if trouble.subject is Subject.MACHINE else None
        return orders is not None and (_is_by_hand(orders) or trouble.kind is Kind.MACHINE_PROBLEM)

    def _left_within(self, machine: str, seconds: float) -> bool:
        """Return whether a machine was drained recently.  The updater's drains have their own deadlines."""
        orders = self._away.get(machine)
        if orders is None:
            return False
        return orders.drain is None or not _is_by_hand(orders) or self._work.now < orders.drain.since + seconds

    def _explains_missing_copies(self) -> bool:
        members = self._work.storage.members
        if down := [member for member in members if not member.is_up]:
            return all(self._left_within(member.name, DEGRADED_S) for member in down)
        # A member that has returned is catching up.
        if self._work.storage.health is Health.REPAIRING and any(one.name in self._work.returned for one in members):
            return True
        return self._work.has_reboot_round or any(self._left_within(member.name, DEGRADED_S) for member in members)


def _is_by_hand(orders: Orders) -> bool:
    return orders.drain is not None and orders.drain.by is None


def _is_being_deployed(service: str, app: Application) -> bool:
    """Return whether a release that has not failed may keep a service from working.

    While a release only pulls images or runs a job, the live services must work.  Its other steps have deadlines.
    """
    deployment = app.record.deployment
    if deployment is None:
        return False
    release = app.record.releases[-1]
    if deployment.phase is Phase.REMOVING or release.is_canceled:
        return True
    if release.failure:
        return False
    if release.changes.get(service) is Change.CREATE or deployment.stopping_since:
        return True
    return any(
        progress.stage not in (Stage.PLACED, Stage.DONE) and not part.is_job
        for name, progress in deployment.progress.items()
        if (part := app.newest.parts.get(name)) is not None
    )
