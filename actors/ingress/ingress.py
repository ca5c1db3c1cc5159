"""The ingress actor: configures the HAProxy of its machine, and confirms that withdrawn instances have no requests.

The unit ``argosy-ingress.service`` runs the process, so it outlives this actor.  The actor does nothing, and follows
nothing, on a machine without that unit.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial

from argosy_core.rules.cluster.leases import FleetSize
from argosy_core.rules.figures.requests import RequestMeter
from argosy_core.rules.figures.series import Row
from argosy_core.rules.ingress.front import Front
from argosy_core.rules.ingress.haproxy.request_log import Request
from argosy_core.rules.ingress.holds import finish_of, options_of
from argosy_core.rules.ingress.outages.hangs import Load, site_loads
from argosy_core.rules.ingress.outages.interruptions import Interruption
from argosy_core.rules.ingress.outages.overruns import Awaited, Overruns
from argosy_core.rules.ingress.outages.server_errors import AnswerHistory, Answers
from argosy_core.rules.ingress.outages.silent_routes import SilentRoutes
from argosy_core.rules.ingress.pauses import PAUSES
from argosy_core.rules.ingress.proxy import Applied, Proxy, ProxyError, Statistics, Traffic
from argosy_core.rules.ingress.records import UNIT, Confirmation, confirmation_key
from argosy_core.rules.ingress.table import RouteTable, instance_id
from argosy_core.rules.records import PLACES, EndpointRecord, key_of
from argosy_core.rules.steering.ports import LocalAddresses
from argosy_core.rules.unitfile.ingress.routes import is_stream
from argosy_core.rules.withdrawal import CONFIRM_S_MAX
from kernel.actor import Ref, Timer, handles
from metrics.sample import Sample

from ..local.identity import Identity
from ..store_client import StoreClient
from .messages import (
    OUTDATED,
    AnnounceStop,
    CheckMaintenance,
    CheckPorts,
    CountInstances,
    FindRequests,
    KeepServing,
    PrepareProxy,
    ReleaseProxy,
    ReloadProxy,
    ShowAnswers,
    ShowInterruptions,
    ShowLoads,
)
from .paused_routes import Order
from .presence import Presence
from .sources import Sources
from .stalled_instances import StalledInstances
from .steered_machine import SteeredMachine

logger = logging.getLogger("argosy.ingress")

#: Seconds between two looks at the proxy: while something is awaited, and otherwise.
BUSY_S = 0.02
IDLE_S = 2.0
#: The pause between the looks for something that is awaited grows by this factor, up to this many seconds.
BUSY_GROWTH = 1.3
BUSY_S_MAX = 0.25
#: Seconds that a start waits for the store, and that HAProxy is then expected at any moment.
READ_S = 2.0
START_S = 30.0
#: Seconds after which a proxy that cannot be changed is a problem of the machine.
PATIENCE_S = 10.0
#: Seconds between two readings of HAProxy's counters.
STATISTICS_S = 5.0
#: Seconds that HAProxy has to check its configuration and reload after an update.
_RELOAD_S = 240.0


class Ingress(StoreClient):
    """Applies each change of the store to the proxy, one at a time; changes that arrive meanwhile are combined."""

    def __init__(
        self,
        identity: Identity,
        proxy: Proxy,
        raft_ref: Ref,
        addresses: LocalAddresses | None = None,
        wall: Callable[[], float] | None = None,
    ) -> None:
        super().__init__(raft_ref)
        self._addresses = addresses
        self._wall = wall
        self._steered: SteeredMachine | None = None
        self._identity = identity
        self._proxy = proxy
        self._presence: Presence | None = None
        self._sources: Sources | None = None  # None while this machine has no ingress
        self._stalled: StalledInstances | None = None  # likewise
        self._is_due = self._is_applying = False
        self._next: Timer | None = None
        self._pause_s = BUSY_S
        self._expected_until = 0.0
        self._prepared_at = -math.inf
        self._failing_since: float | None = None
        self._reloads = 0
        self._must_reload = False
        self._applied = Applied(is_running=False)
        self._is_large = False
        self._in_maintenance: frozenset[str] = frozenset()  # the routes for which HAProxy serves the page
        self._statistics: Statistics | None = None
        self._history = AnswerHistory()
        self._silences = SilentRoutes()
        self._overruns = Overruns()
        self._requests = RequestMeter()

    def on_start(self) -> None:
        """Take over a proxy that is already there."""
        if self._proxy.is_set_up():
            self._activate()

    def _activate(self) -> Sources:
        if self._presence is None:
            self._presence = Presence(self, self._identity.id)
            self.system.subscribe(FleetSize, self.actor_ref, replay=True)
        if self._sources is None:
            table = RouteTable(self._identity.id, self._identity.host)
            self._sources = Sources(self, table, key_of(PLACES, self._identity.id, UNIT), self._on_change, self._wall)
            self._stalled = StalledInstances(self, table, self._proxy, self._on_change)
            self._steered = SteeredMachine(self, self._identity.id, self._addresses)
            self.start_task(self._count(self._sources))
        return self._sources

    @handles(FleetSize)
    def _on_fleet_size(self, size: FleetSize) -> None:
        self._is_large = size.is_large

    # -- the unit -----------------------------------------------------------------------------

    @handles(PrepareProxy)
    async def _on_prepare(self, _: PrepareProxy) -> str:
        sources = self._activate()
        deadline = self.now() + READ_S
        self._prepared_at = self.now()
        sources.notice.withdraw()
        while ((wanted := sources.wanted(self._is_large)) is None or wanted.layout is None) and self.now() < deadline:
            await self.sleep(BUSY_S)
        if sources is not self._sources:
            raise ProxyError("the unit has been stopped")
        await self.outcome(partial(self._proxy.prepare, wanted))
        self._expected_until = self.now() + START_S
        self._on_change()
        return self._proxy.directory

    @handles(AnnounceStop)
    async def _on_announce_stop(self, _: AnnounceStop) -> float:
        if (sources := self._sources) is None:
            return 0.0
        if not sources.notice.has_balancer:
            await self._read_statistics(sources)
        seconds = sources.notice.give(sources.front or Front())
        self._wake()
        return max(seconds, self._steered.notice_s()) if self._steered is not None else seconds

    @handles(ReloadProxy)
    async def _on_reload(self, _: ReloadProxy) -> None:
        deadline = self.now() + _RELOAD_S
        self._must_reload = self._sources is not None
        self._on_change()
        while self._sources is not None and (self._must_reload or self._applied.awaits_reload):
            if not (self._must_reload or self._applied.is_pending) and self._applied.problem:
                raise ProxyError(self._applied.problem)
            if self.now() > deadline:
                raise ProxyError(f"HAProxy has not finished a reload; see 'argosy unit logs {UNIT}'")
            await self.sleep(BUSY_S_MAX)

    @handles(ReleaseProxy)
    def _on_release(self, _: ReleaseProxy) -> None:
        if self._sources is not None:
            self._sources.stop()
        if self._stalled is not None:
            self._stalled.stop()
        if self._steered is not None:
            self._steered.stop()
        self._sources = self._stalled = self._steered = self._statistics = None
        self._history = AnswerHistory()
        self._silences = SilentRoutes()
        self._requests = RequestMeter()
        self._proxy.remove()
        self._report("")
        if self._presence is not None:
            self._presence.set(False, {})

    @handles(KeepServing)
    async def _on_keep_serving(self, _: KeepServing) -> None:
        if self._sources is not None and self._presence is not None:
            await self._presence.flush()

    # -- the proxy ----------------------------------------------------------------------------

    def _on_change(self) -> None:
        self._pause_s = BUSY_S
        self._wake()

    def _wake(self) -> None:
        self._is_due = True
        if not self._is_applying:
            self._is_applying = True
            self.start_task(self._apply_all())

    async def _apply_all(self) -> None:
        if self._next is not None:
            self._next.cancel()
        await self.sleep(0.0)  # the other changes of the same transaction
        is_waiting = False
        while self._is_due and self._sources is not None:
            self._is_due = False
            is_waiting = await self._apply(self._sources)
        self._is_applying = False
        if self._sources is not None:
            self._next = self.after(self._pause_s if is_waiting else IDLE_S, self._wake)
            self._pause_s = min(self._pause_s * BUSY_GROWTH, BUSY_S_MAX)

    async def _apply(self, sources: Sources) -> bool:
        """Apply the current state; returns whether something is awaited."""
        wanted = sources.wanted(self._is_large)
        withdrawn = dict(sources.table.withdrawn)
        if wanted is None:
            return False
        if self._stalled is not None and (remaining := self._stalled.remaining(wanted.servers)):
            wanted = replace(wanted, servers={**wanted.servers, **remaining})
        pauses = sources.awaited_pauses()
        if self._must_reload:
            wanted = replace(wanted, must_reload=True)
        began = self.now()
        try:
            applied: Applied = await self.outcome(partial(self._proxy.apply, wanted))
        except ProxyError as error:
            self._note_failure(error, began)
            return True
        if sources is not self._sources or self._presence is None:
            return False
        self._failing_since = None
        self._reloads = applied.reloads
        self._applied = applied
        if wanted.must_reload:
            self._must_reload = False
        if applied.is_running and applied.has_layout and wanted.layout is not None:
            self._in_maintenance = frozenset(wanted.layout.maintenance)
        self._report(applied.problem or sources.problem)
        confirmations = self._confirmations(withdrawn, applied)
        of_pauses = self._pause_confirmations(pauses, applied)
        self._note_overruns(sources, withdrawn, pauses, applied)
        self._presence.set(applied.is_running, of_pauses | confirmations, self._is_large)
        if not applied.is_running:
            if sources.is_unplaced and self.now() > self._prepared_at + START_S:
                self._on_release(ReleaseProxy())  # the unit was removed while the host was down
            return self.now() < self._expected_until
        return applied.is_pending or len(confirmations) < len(withdrawn) or len(of_pauses) < len(pauses)

    def _pause_confirmations(self, orders: list[Order], applied: Applied) -> dict[bytes, bytes]:
        return {
            confirmation_key(order.pause.machine, order.unit, self._identity.id): Confirmation(order.revision).dump()
            for order in orders
            if applied.busy_routes.isdisjoint(order.pause.routes)
        }

    def _confirmations(self, withdrawn: Mapping[bytes, EndpointRecord], applied: Applied) -> dict[bytes, bytes]:
        here = self._identity.id
        return {
            confirmation_key(record.machine, record.local_name, here): Confirmation(record.withdrawal).dump()
            for key, record in withdrawn.items()
            if instance_id(key) not in applied.busy
        }

    def _note_overruns(
        self, sources: Sources, withdrawn: Mapping[bytes, EndpointRecord], orders: list[Order], applied: Applied
    ) -> None:
        stops: dict[bytes, Awaited | None] = {}
        for key, record in withdrawn.items():
            finish_s = finish_of((options_of(sources.table.routes, route) for route in record.routes), CONFIRM_S_MAX)
            stops[key] = Awaited(tuple(record.routes), finish_s) if instance_id(key) in applied.busy else None
        for order in orders:
            busy = tuple(route for route in order.pause.routes if route in applied.busy_routes)
            stops[key_of(PAUSES, order.unit)] = Awaited(busy, order.pause.finish_s) if busy else None
        sources.gaps.note_overruns(self._overruns.observe(stops, self.now()), self.now())

    @handles(CheckMaintenance)
    def _on_check_maintenance(self, message: CheckMaintenance) -> bool:
        routes = self._sources.table.routes if self._sources is not None else {}
        own = (name for name, record in routes.items() if record.service.partition(".")[2] == message.app)
        return all((name in self._in_maintenance) == message.is_on for name in own if not is_stream(name))

    @handles(CheckPorts)
    async def _on_check_ports(self, message: CheckPorts) -> dict[str, bool]:
        if self._sources is None:
            raise ProxyError("HAProxy is not running")
        table = self._sources.table
        needed: dict[str, set[tuple[str, str]]] = {}
        for key, endpoint in table.endpoints_of(f"{message.app}-").items():
            if not endpoint.withdrawal:
                servers = needed.setdefault(endpoint.unit, set())
                servers.update((route, instance_id(key)) for route in table.forwarded(key))
        routes = tuple({route for servers in needed.values() for route, _ in servers})
        accepting: set[tuple[str, str]] = await self.outcome(partial(self._proxy.accepting, routes))
        return {unit: servers <= accepting for unit, servers in needed.items()}

    def _note_failure(self, error: ProxyError, began: float) -> None:
        if self._failing_since is None:
            self._failing_since = began
            logger.info("the ingress is not up to date: %s", error)
        elif self.now() - self._failing_since > PATIENCE_S and self._sources is not None:
            self._report(f"{error}; 'argosy unit restart {UNIT}' starts it again")

    def _report(self, problem: str) -> None:
        self.system.problems.report("ingress", f"{OUTDATED}{problem}" if problem else "")

    # -- metrics ------------------------------------------------------------------------------

    @handles(CountInstances)
    async def _on_count_instances(self, _: CountInstances) -> dict[str, int]:
        routes = tuple(self._sources.table.routes) if self._sources is not None else ()
        statistics: Statistics = await self.outcome(partial(self._proxy.statistics, routes))
        return {route: counts.servers_up for route, counts in statistics.routes.items()}

    @handles(ShowAnswers)
    def _on_show_answers(self, _: ShowAnswers) -> dict[str, Answers]:
        answers = self._history.answers(self.now())
        for route in self._silences.silent(self.now()):
            known = answers.get(route) or Answers(None, ())
            answers[route] = Answers(known.success_s, known.errors_s, is_silent=True)
        return answers

    @handles(ShowInterruptions)
    async def _on_show_interruptions(self, message: ShowInterruptions) -> list[Interruption]:
        if (sources := self._sources) is None:
            return []
        asked_at = self.now()
        await self._read_statistics(sources)
        since = asked_at - message.began_s
        return sources.gaps.of_application(message.app, since, asked_at - message.ended_s, self.now())

    @handles(ShowLoads)
    async def _on_show_loads(self, message: ShowLoads) -> dict[str, Load]:
        known = self._sources.table.routes if self._sources is not None else ()
        routes = tuple(route for route in known if self._application_of(route) == message.app)
        traffic: dict[tuple[str, str], Traffic] = await self.outcome(partial(self._proxy.traffic, routes))
        statistics: Statistics = await self.outcome(partial(self._proxy.statistics, routes))
        return site_loads(traffic, statistics, self._history.failing(self.now()))

    @handles(FindRequests)
    async def _on_find_requests(self, message: FindRequests) -> list[Request]:
        routes = tuple(self._sources.table.routes) if self._sources is not None else ()
        found: list[Request] = await self.outcome(partial(self._proxy.requests, message.search, routes))
        return found

    async def _read_statistics(self, sources: Sources) -> None:
        try:
            self._statistics = await self.outcome(partial(self._proxy.statistics, tuple(sources.table.routes)))
        except ProxyError:
            self._statistics = None
        if self._statistics is not None:
            sources.gaps.note_responses(self._statistics.routes, self.now(), self._statistics.worker)
        if self._statistics is not None and self._statistics.health_checks:
            sources.notice.has_balancer = True

    async def _count(self, sources: Sources) -> None:
        while sources is self._sources:
            await self._read_statistics(sources)
            if self._statistics is not None:
                sources.note_reached({route for route, counts in self._statistics.routes.items() if counts.servers_up})
                self._history.observe(
                    self._statistics.routes, self._in_maintenance, self.now(), self._statistics.worker
                )
            self._requests.observe(self._statistics, self._application_of, self.now())
            await self._read_silences(self._statistics or Statistics({}, 0, 0))
            await self.sleep(STATISTICS_S if self._statistics is not None else STATISTICS_S / 10)

    async def _read_silences(self, statistics: Statistics) -> None:
        traffic: dict[tuple[str, str], Traffic] = {}
        if routes := self._silences.choose(statistics):
            with suppress(ProxyError):  # It is being reloaded, which resets the counters.
                traffic = await self.outcome(partial(self._proxy.traffic, routes))
        self._silences.note(traffic, statistics, self.now())

    def _application_of(self, route: str) -> str:
        record = self._sources.table.routes.get(route) if self._sources is not None else None
        return record.service.partition(".")[2] if record is not None else ""

    def request_rates(self) -> Mapping[str, Row]:
        """Return the current requests of each application that has any."""
        return self._requests.rates

    def metrics(self) -> Iterator[Sample]:
        """HAProxy's counters, on a machine with an ingress."""
        if self._sources is None:
            return
        yield Sample("argosy_ingress_up", self._statistics is not None)
        if self._statistics is None:
            return
        yield Sample("argosy_ingress_reloads", self._reloads)
        yield Sample("argosy_ingress_connections", self._statistics.connections)
        yield Sample("argosy_ingress_unrouted_requests", self._statistics.unrouted)
        for route, counts in self._statistics.routes.items():
            yield Sample("argosy_ingress_instances", counts.servers_up, (route,))
            for digit, count in enumerate(counts.responses, 1):
                yield Sample("argosy_ingress_requests", count, (route, f"{digit}xx"))
        for route, times in self._statistics.times.items():
            yield Sample("argosy_ingress_response_seconds", times, (route,))
