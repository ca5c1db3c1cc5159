"""The leader's actor that derives the records of routes from the stored units, while the ingress is enabled."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import ClassVar

from msgspec.structs import replace

from argosy_core.rules.apps import maintenance
from argosy_core.rules.apps.records import APPS, AppRecord, owner_of
from argosy_core.rules.apps.restore_record import RESTORES, RestoreRecord
from argosy_core.rules.ingress.claims import MARK, Claim, claims_of, record_of
from argosy_core.rules.ingress.maintenance_page import MaintenancePage
from argosy_core.rules.ingress.records import CONFIG, ROUTES, RouteRecord
from argosy_core.rules.records import UNITS, Desired, key_of, name_in
from argosy_core.rules.unitfile.ingress.routes import is_stream, tcp_port
from argosy_core.store import commands
from argosy_core.store.commands import Operation
from argosy_core.store.kv import TXN_OPERATIONS_MAX
from argosy_core.store.store import Item
from kernel.actor import Ref

from ..fleet_indexes import TURN_KEYS
from ..leader.leader_actor import LeaderActor, Round
from ..pace import Pace
from ..ports import Ports
from ..replica.window import scan_items
from ..stored_units import unit_record


def stored_claims(unit: str, item: Item | None) -> list[Claim]:
    """The claims of a stored unit; during its rollout, a global unit has two files."""
    if item is None or MARK.encode() not in item.value:
        return []
    record = unit_record(item.value)
    contents = [record.content, *([record.next.content] if record.next is not None else [])]
    return [claim for content in contents for claim in claims_of(unit, content)]


def _page_of(app: Item | None) -> MaintenancePage | None:
    return maintenance.page_of(AppRecord.load(app.value)) if app is not None and b'"window"' in app.value else None


def _application_of(service: str) -> str:
    return service.partition(".")[2]


class RouteKeeper(LeaderActor):
    """Publishes a record for each route that a unit claims. Commands check the claims before they store a unit.

    The actor works in small steps, because a fleet may have many units. Between any two steps:

    - ``_by_unit`` and ``_by_route`` hold the same claims. Only ``_read`` changes them. It gives ``_created`` the same
      units as ``_by_unit``, and ``_idle`` some of them.
    - Unless ``_is_stale`` is set, a unit whose stored claims differ from those is in ``_units``, or is yet to come from
      ``_unread``.
    - A route whose stored record may be wrong is in ``_routes``, or in the transaction of ``_batch``.
    - No record is written while a unit is unread, so a route is never deleted for a claim that was not seen.
    - ``_unclaimed`` has only applications of ``_deploying``. Their routes are examined again when the release ends.
    """

    PREFIXES: ClassVar[tuple[bytes, ...]] = (CONFIG, ROUTES, APPS, RESTORES)
    WHILE_BUSY: ClassVar[tuple[bytes, ...]] = (UNITS,)

    def __init__(self, ports: Ports, raft_ref: Ref) -> None:
        super().__init__(ports, raft_ref)
        self._batch: list[str] = []  # the routes of the last transaction
        self.on_lead()

    def on_lead(self) -> None:
        """Forget the claims."""
        self._by_unit: dict[str, list[Claim]] = {}
        self._by_route: dict[str, set[Claim]] = {}
        self._created: dict[str, int] = {}  # the revision that created each unit with a claim
        self._idle: dict[str, str] = {}  # those of them that are not started, each with its application
        self._deploying: set[str] = set()  # the applications that a release or a restore is going to start
        #: by each of them: routes without a unit, which stay because the release or its rollback may create one
        self._unclaimed: dict[str, set[str]] = {}
        self._unread: Iterator[tuple[bytes, Item]] | None = None  # units that were not searched for claims yet
        self._units: dict[str, None] = {}  # that have changed; in order, so that a template's instances are neighbours
        self._routes: set[str] = set()  # whose records may be wrong
        self._is_stale = True  # everything must be compared

    def on_mirror_ready(self) -> None:
        """Compare everything."""
        self._is_stale = True
        self.wake()

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """Note the units whose routes may have changed."""
        if key.startswith(APPS) and _page_of(item) != _page_of(before):
            self._note_routes_of(name_in(APPS, key))
        if key == CONFIG:
            self.on_mirror_ready()
        elif key.startswith((APPS, RESTORES)):
            app = name_in(APPS if key.startswith(APPS) else RESTORES, key)
            if self._is_deploying(app) == (app in self._deploying):
                return
            if app in self._deploying:
                self._deploying.remove(app)
            else:
                self._deploying.add(app)
            self._routes |= self._unclaimed.pop(app, set())
            idle = (unit for unit, owner in self._idle.items() if owner == app)
            self._routes.update(claim.route for unit in idle for claim in self._by_unit[unit])
            self.wake()
        elif key.startswith(UNITS) and any(one is not None and MARK.encode() in one.value for one in (item, before)):
            self._units[name_in(UNITS, key)] = None
            self.wake()

    def _is_deploying(self, name: str) -> bool:
        app = self.items(APPS).get(key_of(APPS, name))
        restore = self.items(RESTORES).get(key_of(RESTORES, name))
        if restore is not None and RestoreRecord.load(restore.value).is_interrupting:
            return True
        return app is not None and AppRecord.load(app.value).deployment is not None

    def _note_routes_of(self, app: str) -> None:
        self._routes |= self._unclaimed.get(app, set())
        for route, claims in self._by_route.items():
            if any(_application_of(claim.service) == app for claim in claims):
                self._routes.add(route)
        self.wake()

    @property
    def is_busy(self) -> bool:
        """Whether the ingress is enabled."""
        return CONFIG in self.items(CONFIG)

    async def reconcile(self) -> Round:
        """Search or read some units; when all are read, write some routes."""
        if self._is_stale:
            self._note_all()
        elif self._unread is not None:
            self._search(self._unread)
        elif self._units:
            pace = Pace(self)
            while self._units and self.may_decide:
                await pace.spend(self._read(self._units.popitem()[0]))
        elif self._routes:
            self._batch = sorted(self._routes.pop() for _ in range(min(len(self._routes), TXN_OPERATIONS_MAX)))
            if steps := [step for route in self._batch if (step := self._step(route)) is not None]:
                return Round([([], steps)])
        else:
            return Round()
        return Round(again_s=0.0)

    def on_not_written(self) -> None:
        """Check those routes again."""
        self._routes.update(self._batch)

    def _note_all(self) -> None:
        self._is_stale, self._unread = False, scan_items(self.items(UNITS))
        self._units = dict.fromkeys(self._by_unit)
        self._deploying = set(filter(self._is_deploying, (name_in(APPS, key) for key in self.items(APPS))))
        self._routes |= {*self._by_route, *(name_in(ROUTES, key) for key in self.items(ROUTES))}

    def _search(self, unread: Iterator[tuple[bytes, Item]]) -> None:
        """Look for claims in the next units."""
        some = list(islice(unread, TURN_KEYS))
        mark = MARK.encode()
        self._units.update((name_in(UNITS, key), None) for key, item in some if mark in item.value)
        if len(some) < TURN_KEYS:
            self._unread = None

    def _read(self, unit: str) -> int:
        """Bring the claims of a unit up to date; returns the bytes of its record."""
        item = self.items(UNITS).get(key_of(UNITS, unit))
        old = set(self._by_unit.pop(unit, ()))
        new = stored_claims(unit, item)
        self._created.pop(unit, None)
        was_idle = self._idle.pop(unit, None) is not None
        if item is not None and new:
            self._by_unit[unit] = new
            self._created[unit] = item.create
            if (record := unit_record(item.value)).desired is not Desired.LAUNCHED:
                self._idle[unit] = owner_of(record)
        if was_idle != (unit in self._idle):
            self._routes.update(claim.route for claim in new)
        for claim in old.symmetric_difference(new):
            claims = self._by_route.setdefault(claim.route, set())
            if claim in old:
                claims.discard(claim)
            else:
                claims.add(claim)
            if not claims:
                del self._by_route[claim.route]
            self._routes.add(claim.route)
        return len(item.value) if item is not None else 0

    def _step(self, route: str) -> Operation | None:
        key = key_of(ROUTES, route)
        item = self.items(ROUTES).get(key)
        current = RouteRecord.load(item.value) if item is not None else None
        if route not in self._by_route:
            app = _application_of(current.service) if current is not None else ""
            if app in self._deploying and not tcp_port(route):  # a container may be about to publish that port
                self._unclaimed.setdefault(app, set()).add(route)
                return self._put(route, current, current) if current is not None else None
            return commands.delete(key) if item is not None else None
        claims = self._by_route[route]
        is_stopped = all(claim.unit in self._idle and self._idle[claim.unit] not in self._deploying for claim in claims)
        record = replace(record_of(claims, current, self._created), is_stopped=is_stopped)
        return self._put(route, record, current)

    def _put(self, route: str, record: RouteRecord, current: RouteRecord | None) -> Operation | None:
        """Return the write of a record with its application's maintenance page, unless that is stored."""
        app = self.items(APPS).get(key_of(APPS, _application_of(record.service)))
        record = replace(record, maintenance=None if is_stream(route) else _page_of(app))
        return commands.put(key_of(ROUTES, route), record.dump()) if record != current else None
