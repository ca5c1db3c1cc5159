"""The doctor's check of the certificates behind ``tls:`` routes; see ``argosy_core/rules/ingress/coalescing.py``."""

from __future__ import annotations

from functools import partial
from typing import NamedTuple

import msgspec

from actors.ingress.sources import routed_endpoint
from actors.operator.verbs.monitoring import trouble as trouble_verbs
from actors.operator.verbs.monitoring.trouble import OwnProxyArguments
from actors.pace import Pace
from argosy_core.rules.ingress.coalescing import INSPECTION_S, OwnProxy
from argosy_core.rules.ingress.records import ROUTES, SERVING, RouteRecord
from argosy_core.rules.ingress.servers import target
from argosy_core.rules.records import endpoints_prefix, key_of, name_in
from argosy_core.rules.troubles import advice
from argosy_core.rules.troubles.report import Check, Findings
from argosy_core.rules.unitfile.ingress.route_options import PROXY
from argosy_core.rules.unitfile.ingress.routes import TLS, Tls, host_of, is_stream
from argosy_core.store.store import Store, prefix_end
from kernel.errors import BadRequest
from kernel.util.host_port import join_host_port

from ...call import Call
from ...state.ingress import items_below
from ..examiner import app_of
from ..ingress import ENDPOINTS_MAX

#: The most ``tls:`` routes that are inspected.
INSPECTED_MAX = 20


class _Instance(NamedTuple):
    unit: str
    address: str


async def check(call: Call, findings: Findings) -> None:
    """Have a machine of the ingress inspect one instance of each ``tls:`` route."""
    if not (machine := await call.read(_inspector, linearizable=False)):
        return
    routes = await _encrypted_routes(call)
    passed = [route for route in routes if route.startswith(TLS)]
    if len(passed) > INSPECTED_MAX:
        findings.skip(Check.CERTIFICATES, f"only the first {INSPECTED_MAX} tls: routes are inspected")
    units = {}
    questions = []
    for route in passed[:INSPECTED_MAX]:
        record = routes[route]
        foreign = {_host(name) for name, other in routes.items() if not record.admits(other.service)}
        if foreign and (instance := await call.read(partial(_instance, route, record), linearizable=False)):
            proxy = OwnProxy(_host(route), instance.address, record.options.protocol == PROXY, sorted(foreign))
            units[route] = instance.unit
            questions.append((machine, trouble_verbs.OWN_PROXY_HERE(proxy)))
    for (route, unit), answer in zip(units.items(), await call.on_all(questions, 2 * INSPECTION_S), strict=True):
        try:
            if hosts := msgspec.convert(answer, list[str]):
                findings.add([advice.draws_requests(route, unit, app_of(call.fleet, unit), hosts)])
        except msgspec.ValidationError:  # The answer is an error.
            findings.skip(Check.CERTIFICATES, f"{route}: {answer}")


async def inspect_here(call: Call, args: OwnProxyArguments) -> list[str]:
    """Return the foreign hosts whose requests an instance would take."""
    if (port := call.host.ports.proxy) is None:
        raise BadRequest("this host has no ingress")
    hosts: list[str] = await call.actor.outcome(partial(port.drawn_hosts, args.proxy))
    return hosts


def _inspector(store: Store) -> str:
    """Return a machine that runs the ingress, or an empty string if there is nothing to inspect."""
    prefix = key_of(ROUTES, TLS)
    serving = store.range(SERVING, prefix_end(SERVING), limit=1)
    return name_in(SERVING, serving[0][0]) if serving and store.range(prefix, prefix_end(prefix), limit=1) else ""


async def _encrypted_routes(call: Call) -> dict[str, RouteRecord]:
    pace = Pace(call.actor)
    routes = {}
    for key, item in (await call.read(lambda store: items_below(store, ROUTES), linearizable=False)).items():
        route = name_in(ROUTES, key)
        record = RouteRecord.load(item.value)
        if route.startswith(TLS) or (not is_stream(route) and record.tls is not Tls.NONE):
            routes[route] = record
        await pace.spend(len(item.value))
    return routes


def _host(route: str) -> str:
    return host_of(route.removeprefix(TLS))


def _instance(route: str, record: RouteRecord, store: Store) -> _Instance | None:
    prefix = endpoints_prefix(record.service)
    for _, item in store.range(prefix, prefix_end(prefix), limit=ENDPOINTS_MAX):
        endpoint = routed_endpoint(item)
        if endpoint is not None and route in endpoint.routes and (found := target(endpoint, endpoint.routes[route])):
            return _Instance(endpoint.unit, join_host_port(*found))
    return None
