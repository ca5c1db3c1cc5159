"""Finds the troubles of routes and certificates, whose records the control actor does not mirror."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from copy import copy
from functools import partial
from itertools import islice
from typing import NamedTuple

import msgspec

from actors.ingress.ingress import STATISTICS_S
from actors.ingress.sources import routed_endpoint
from actors.operator.verbs.traffic import ingress as ingress_verbs
from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.ingress.certificates.plan import Inventory
from argosy_core.rules.ingress.certificates.records import Source
from argosy_core.rules.ingress.certificates.status import rows
from argosy_core.rules.ingress.floating import Holding
from argosy_core.rules.ingress.haproxy.sign_on import login_service
from argosy_core.rules.ingress.outages.server_errors import Answers, answers_nothing, has_only_errors
from argosy_core.rules.ingress.records import CONFIG, INGRESS, ROUTES, SERVING, RouteRecord
from argosy_core.rules.ingress.servers import target
from argosy_core.rules.records import ALIVE, EndpointRecord, endpoints_prefix, key_of, name_in
from argosy_core.rules.troubles.applications.units import Copy
from argosy_core.rules.troubles.infrastructure import ingress
from argosy_core.rules.troubles.infrastructure.steering import of_steering
from argosy_core.rules.troubles.trouble import Subject, Trouble
from argosy_core.store.store import Item, Store, prefix_end

from ..call import Call
from ..conditions import reach_of
from ..fleet_mirror import FleetMirror
from ..state.certificates import unreadable_secrets
from ..state.ingress import Steering, holdings
from .examiner import Examiner

#: Records, and routes, that are read in one turn.
TURN_KEYS = 500
TURN_ROUTES = 100
#: Endpoints of one service that are searched for a route; a service with more counts as serving.
ENDPOINTS_MAX = 50
#: A result is used for so many times what its work took, and at most for so many seconds.
REST = 20.0
REST_S_MAX = 30.0
#: Seconds that a machine has to say whether it holds the floating address.
HOLDING_S = 1.5
#: The most ingresses that are asked about their connections and responses.
ASKED_MAX = 8
#: Seconds that they have to answer.
COUNT_S = 1.0
#: Seconds before they are asked again, if no route is down.
RECOUNT_S = 10.0


class _Seen(NamedTuple):
    """What the ingresses know of each route, and no record shows."""

    #: The machines whose HAProxy can connect to no instance.
    unconnected: dict[str, list[str]]
    answers: dict[str, list[Answers]]


class IngressTroubles:
    """Reads this host's copy of the store.  With many routes that takes a while, so the result is used again."""

    def __init__(self, fleet: FleetMirror) -> None:
        self.reset()

    def changed(self, prefix: bytes, key: bytes) -> None:
        """The result ages by time alone."""

    def reset(self) -> None:
        """Forget the result."""
        self._found: list[Trouble] = []
        self._valid_until = -math.inf
        self._recount_at = -math.inf
        self._machines = 0  # that had a lease when the last search began

    async def find(self, call: Call, examiner: Examiner, is_complete: bool) -> list[Trouble]:
        """The troubles; none while the ingress is disabled.  ``is_complete``: the examiner has seen all units."""
        began = call.actor.now()
        machines = len(call.fleet.items(ALIVE))
        if began < self._valid_until and machines >= self._machines:  # The alert about a loss must name its outages.
            return self._found
        self._machines = machines
        is_enabled = await call.read(lambda store: CONFIG in store.live, linearizable=False)
        found = []
        worked_since = began
        if is_enabled:
            # Without a quorum, it is not known which machines are up.
            may_ask = examiner.routed and began >= self._recount_at and not call.fleet.is_outdated
            seen = await _ask_ingresses(call) if may_ask else _Seen({}, {})
            holders = await holdings(call, HOLDING_S, linearizable=False) if not call.fleet.last_seen_s else {}
            worked_since = call.actor.now()  # A silent machine costs no work, and is the worst time for old results.
            found = await _find(call, examiner, seen, holders)
            if began >= self._recount_at and not any(trouble.subject is Subject.ROUTE for trouble in found):
                self._recount_at = began + RECOUNT_S
        now = call.actor.now()
        if is_complete:
            self._found, self._valid_until = found, now + min(REST * (now - worked_since), REST_S_MAX)
        return found


async def _ask_ingresses(call: Call) -> _Seen:
    serving = await call.read(
        lambda store: store.range(SERVING, prefix_end(SERVING), limit=ASKED_MAX), linearizable=False
    )
    machines = [name_in(SERVING, key) for key, _ in serving]
    questions = (ingress_verbs.COUNT_HERE(), ingress_verbs.ANSWERS_HERE())
    replies = await call.on_all([(machine, question) for machine in machines for question in questions], COUNT_S)
    seen = _Seen({}, {})
    for machine, counts, history in zip(machines, replies[::2], replies[1::2], strict=True):
        with suppress(msgspec.ValidationError):  # It has not answered.
            for route, count in msgspec.convert(counts, dict[str, int]).items():
                if not count:
                    seen.unconnected.setdefault(route, []).append(call.fleet.machine_name(machine))
        with suppress(msgspec.ValidationError):  # It has not answered.
            for route, answers in msgspec.convert(history, ingress_verbs.RouteAnswers).routes.items():
                seen.answers.setdefault(route, []).append(answers)
        await call.actor.sleep(0)
    return seen


async def _find(call: Call, examiner: Examiner, seen: _Seen, holders: Mapping[str, Holding]) -> list[Trouble]:
    inventory = await _inventory(call)
    by_id = dict[str, Trouble]()
    unreadable = await unreadable_secrets(call) if not call.fleet.last_seen_s else {}  # it needs a quorum
    for part in _parts(inventory):
        judged = (ingress.of_certificate(row, part) for row in rows(part, call.wall(), unreadable))
        by_id |= {trouble.id: trouble for trouble in judged if trouble is not None}
        await call.actor.sleep(0)
    found = list(by_id.values())
    if not inventory.serving:
        return [*found, ingress.not_running()]
    found += ingress.of_floating_address(holders)
    steering = await call.read(Steering, linearizable=False)
    found += of_steering(steering.problems(call.host.cluster), steering.holder.is_moving)
    routes = iter(list(examiner.routed))
    while some := list(islice(routes, TURN_ROUTES)):
        unserved = await call.read(partial(_unserved, some), linearizable=False)
        for route in some:
            answers = seen.answers.get(route, ())
            is_failing = has_only_errors(answers) or answers_nothing(answers)
            is_suspect = route in unserved or route in seen.unconnected or is_failing
            if is_suspect and (unit := next(iter(examiner.routed.get(route, ())), "")):
                found += _of_route(call, route, examiner.copy(unit), unserved.get(route), seen)
    return found


def _of_route(call: Call, route: str, server: Copy, lacking: str | None, seen: _Seen) -> list[Trouble]:
    """``lacking`` is the route's entry in the result of :func:`_unserved`, if it has one."""
    if key_of(CLONES, server.app) in call.fleet.items(CLONES):
        return []
    record = call.fleet.find(AppRecord, APPS, server.app) if server.app else None
    # A reading also has the errors of the seconds before it.
    release_s = call.wall() - record.releases[-1].ended - STATISTICS_S if record is not None else math.inf
    if lacking:
        down = ingress.without_login(route, server, lacking)
    elif lacking is not None:
        down = ingress.route_down(route, server)
    elif route in seen.unconnected:
        down = _unreachable(call.fleet, route, server, seen.unconnected[route])
    elif has_only_errors(seen.answers[route], release_s):
        down = ingress.only_errors(route, server)
    elif answers_nothing(seen.answers[route]):
        down = ingress.no_answers(route, server)
    else:
        return []
    return [ingress.during_deployment(down, record, call.wall())]


def _unreachable(fleet: FleetMirror, route: str, server: Copy, ingresses: list[str]) -> Trouble:
    trouble = ingress.unreachable(route, server, ingresses)
    for home in fleet.machines_of(server.unit):
        if set(ingresses).issubset(reach_of(fleet, home).broken_tunnels.values()):
            return ingress.behind_broken_tunnel(trouble, fleet.machine_name(home), ingresses)
    return trouble


async def _inventory(call: Call) -> Inventory:
    def page(first: bytes) -> Callable[[Store], list[tuple[bytes, Item]]]:
        return lambda store: store.range(first, prefix_end(INGRESS), limit=TURN_KEYS)

    inventory = Inventory()
    key = INGRESS
    while items := await call.read(page(key), linearizable=False):
        for key, item in items:
            inventory.put(key, item.value)
        key += b"\0"
    return inventory


def _parts(whole: Inventory) -> Iterator[Inventory]:
    """The inventory for some host names at a time, with the certificates that may serve them."""
    added = {name: record for name, record in whole.certificates.items() if record.source is Source.OPERATOR}
    hosts = iter(whole.hosts().items())
    while some := dict(islice(hosts, TURN_ROUTES)):
        part = copy(whole)
        own = (f"{source}/{host}" for host in some for source in (Source.ACME, Source.INTERNAL))
        part.routes = some
        part.certificates = added | {name: whole.certificates[name] for name in own if name in whole.certificates}
        yield part


def _unserved(routes: list[str], store: Store) -> dict[str, str]:
    """The published routes that lack an instance, each with the login service if it is that which lacks one."""
    items = ((route, store.live.get(key_of(ROUTES, route))) for route in routes)
    records = {route: RouteRecord.load(item.value) for route, item in items if item is not None}
    found = {}
    for route, record in records.items():
        auth = record.options.auth
        if not any(_serves(store, service, route) for service in (record.service, *record.successors)):
            found[route] = ""
        elif auth is not None and (login := login_service(auth)) and not _has_instance(store, login):
            found[route] = auth.host
    return found


def _has_instance(store: Store, service: str) -> bool:
    prefix = endpoints_prefix(service)
    items = store.range(prefix, prefix_end(prefix), limit=ENDPOINTS_MAX)
    endpoints = (EndpointRecord.load(item.value) for _, item in items)
    return len(items) == ENDPOINTS_MAX or any(not (one.withdrawal or one.fallback_for) for one in endpoints)


def _serves(store: Store, service: str, route: str) -> bool:
    prefix = endpoints_prefix(service)
    items = store.range(prefix, prefix_end(prefix), limit=ENDPOINTS_MAX)
    endpoints = filter(None, (routed_endpoint(item) for _, item in items))
    return len(items) == ENDPOINTS_MAX or any(
        one.offers(route) and not one.withdrawal and target(one, one.routes[route]) for one in endpoints
    )
