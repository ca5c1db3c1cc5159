"""The command that lists the routes of the ingress."""

from __future__ import annotations

from functools import partial

import msgspec

from actors.ingress.messages import INGRESS, OUTDATED, CheckPorts, CountInstances, ShowAnswers
from actors.ingress.route_keeper import stored_claims
from actors.ingress.sources import routed_endpoint
from actors.operator.arguments import Arguments
from actors.operator.verbs.traffic import ingress as ingress_verbs
from actors.operator.verbs.traffic.ingress import InstanceRow, Listing, ProxyRow, RouteRow
from actors.pace import Pace
from actors.replica.parts import in_parts
from actors.replica.window import scan
from argosy_core.rules.ingress.certificates.records import CERTIFICATES, CertificateRecord, Source, names_for
from argosy_core.rules.ingress.claims import Claim, record_of
from argosy_core.rules.ingress.records import CONFIG, ROUTES, SERVING, IngressConfig, RouteRecord
from argosy_core.rules.ingress.servers import target
from argosy_core.rules.records import ENDPOINTS, UNITS, EndpointRecord, key_of, name_in
from argosy_core.rules.unitfile.ingress.routes import TLS, Tls, host_of
from argosy_core.store.store import Item, Store
from kernel.errors import Failed
from kernel.util.host_port import join_host_port

from ...call import Call
from ...fleet_mirror import FleetMirror
from ...route_index import RouteIndex
from ...state.ingress import config_of, items_below
from .ingress import note_holdings, proxy_rows

#: The most machines that are asked what their HAProxy serves, and the seconds that they have to answer.
ASKED_MAX = 32
ANSWER_S = 3.0


async def check_ports_here(call: Call, args: ingress_verbs.CheckPortsArguments) -> ingress_verbs.RoutedUnits:
    """Return which units of an application this machine's HAProxy can connect to."""
    ingress = call.actor.system.find(INGRESS)
    if ingress is None:
        raise Failed("this machine has no ingress")
    return ingress_verbs.RoutedUnits(await call.ask(ingress, CheckPorts(args.name)))


async def answers_here(call: Call, _: Arguments) -> ingress_verbs.RouteAnswers:
    """Return how this machine's HAProxy has recently answered on each route."""
    ingress = call.actor.system.find(INGRESS)
    return ingress_verbs.RouteAnswers(await call.ask(ingress, ShowAnswers()) if ingress is not None else {})


async def count_here(call: Call, _: Arguments) -> dict[str, int]:
    """The instances that this machine's HAProxy can connect to, by route."""
    ingress = call.actor.system.find(INGRESS)
    counts: dict[str, int] = await call.ask(ingress, CountInstances()) if ingress is not None else {}
    return counts


async def list_routes(call: Call, args: ingress_verbs.ListArguments) -> Listing:
    """List the routes of the stored units, also while the ingress is disabled."""
    await call.fleet.wait_until_ready()
    item, serving, published = await call.read(_read)
    config = config_of(item)
    proxies = proxy_rows(call.fleet, config, serving) if config is not None and args.with_machines else []
    reached = await _ask_proxies(call, serving, proxies)
    _note_outdated(call.fleet, proxies)
    await note_holdings(call, proxies)
    if not args.with_routes:
        return Listing(config is not None, proxies, [])
    covered = await _covered_by_operator(call)
    pace = Pace(call.actor)
    rows: list[RouteRow] = []
    index = call.fleet.index(RouteIndex)
    await index.refresh(pace)
    routes = index.routes_after(args.after)
    if args.app:
        routes = sorted((await _routes_of(call.fleet, pace, args.app)).intersection(routes))
    listed = 0
    unlisted: dict[str, dict[str, list[EndpointRecord]]] = {}  # by service and route
    for route in routes:
        if args.limit is not None and listed >= args.limit:
            return Listing(config is not None, proxies, rows, next=rows[-1].route)
        claims, created = await _claims(call.fleet, pace, route)
        if not claims:
            continue
        current = published.get(key_of(ROUTES, route))
        stored = RouteRecord.load(current.value) if current is not None else None
        record = record_of(claims, stored, created)
        offered = []
        for service in sorted({claim.service for claim in claims}):
            if service not in unlisted:
                unlisted[service] = await _offered(call, pace, service)
            offered += unlisted[service].pop(route, [])
        row = _row(call.fleet, route, record, offered, config)
        if record.tls is not Tls.NONE and not covered.isdisjoint(names_for(row.host)):
            row.tls = Source.OPERATOR
        if not args.with_machines:
            row.state = "unknown"
        elif config is not None:
            _judge(row, {machine: counts[route] for machine, counts in reached.items() if route in counts})
            if row.ingresses and stored is not None and stored.maintenance is not None:
                row.state = "maintenance"
            if lacking := [machine for machine, counts in reached.items() if route not in counts]:
                row.problems.append(f"HAProxy does not have it yet on {', '.join(lacking)}")
            if row.tls == Tls.ACME and not config.acme:
                row.problems.append("tls=acme has no effect until you run 'argosy ingress enable --acme URL'")
        row.options = record.options.summary()
        if other := [one.unit for one in claims if record.admits(one.service) and one.options != record.options]:
            row.problems.append(f"{min(other)} gives it other options than those in effect; its units must agree")
        refused = sorted({claim.unit for claim in claims if not record.admits(claim.service)})
        row.problems += [f"{unit} does not get it: it belongs to {record.service}" for unit in refused]
        rows.append(row)
        listed += max(len(row.endpoints), 1)
        await pace.rows(1 + (len(row.endpoints) + len(claims)) // 4)
        if args.endpoints_max is not None and len(row.endpoints) > args.endpoints_max:
            row.omitted = len(row.endpoints) - args.endpoints_max
            del row.endpoints[args.endpoints_max :]
    return Listing(config is not None, proxies, rows)


def _read(store: Store) -> tuple[Item | None, dict[bytes, Item], dict[bytes, Item]]:
    return store.live.get(CONFIG), items_below(store, SERVING), items_below(store, ROUTES)


async def _offered(call: Call, pace: Pace, service: str) -> dict[str, list[EndpointRecord]]:
    """Return the endpoints of a service that offer each route."""
    read = partial(call.read, linearizable=False)
    prefix = key_of(ENDPOINTS, service, "")
    offered: dict[str, list[EndpointRecord]] = {}
    for _, item in await in_parts(call.actor, read, prefix, lambda store, low, high: store.range(low, high)):
        if (endpoint := routed_endpoint(item)) is not None:
            for route in filter(endpoint.offers, endpoint.routes):
                offered.setdefault(route, []).append(endpoint)
        await pace.count()
    return offered


async def _covered_by_operator(call: Call) -> set[str]:
    """The host names and wildcards of the operators' valid certificates, which are preferred to all others."""
    items = await call.read(lambda store: items_below(store, key_of(CERTIFICATES, f"{Source.OPERATOR}/")))
    pace = Pace(call.actor)
    covered = set[str]()
    for item in items.values():
        record = CertificateRecord.load(item.value)
        covered.update(() if record.expired else record.hosts)
        await pace.spend(len(item.value))
    return covered


async def _ask_proxies(call: Call, serving: dict[bytes, Item], proxies: list[ProxyRow]) -> dict[str, dict[str, int]]:
    """The answers to :func:`count_here` by the machine's name; the row of a machine without one says so."""
    rows = {row.machine: row for row in proxies if row.state == "serving"}
    named = sorted((call.fleet.machine_name(name_in(SERVING, key)), name_in(SERVING, key)) for key in serving)
    asked = [(name, machine) for name, machine in named if name in rows][:ASKED_MAX]
    answers = await call.on_all([(machine, ingress_verbs.COUNT_HERE()) for _, machine in asked], ANSWER_S)
    reached = {}
    for (name, _), answer in zip(asked, answers, strict=True):
        try:
            reached[name] = msgspec.convert(answer, dict[str, int])
        except msgspec.ValidationError:  # an error, or nonsense from an agent
            rows[name].state = "unknown"
            rows[name].problem = "it has not said what its HAProxy serves"
    return reached


def _note_outdated(fleet: FleetMirror, proxies: list[ProxyRow]) -> None:
    """Add what a host has reported about a HAProxy that runs."""
    rows = {row.machine: row for row in proxies if not row.problem}
    for machine, record in fleet.machines().items():
        for problem in record.problems:
            if problem.startswith(OUTDATED) and (row := rows.get(fleet.machine_name(machine))) is not None:
                row.problem = problem


async def _claims(fleet: FleetMirror, pace: Pace, route: str) -> tuple[list[Claim], dict[str, int]]:
    """Return the claims to a route, and the revision that created each of their units."""
    index = fleet.index(RouteIndex)
    await index.refresh(pace)
    claims = []
    created = {}
    for claim in index.claims_to(route):
        if (item := fleet.items(UNITS).get(key_of(UNITS, claim.unit))) is not None:
            claims.append(claim)
            created[claim.unit] = item.create
        await pace.count()
    return claims, created


async def _routes_of(fleet: FleetMirror, pace: Pace, application: str) -> set[str]:
    """Return the routes that the units with an application's prefix claim."""
    routes: set[str] = set()
    for key in scan(fleet.items(UNITS), key_of(UNITS, f"{application}-")):
        routes.update(claim.route for claim in stored_claims(name_in(UNITS, key), fleet.items(UNITS).get(key)))
        await pace.rows()
    return routes


def _row(
    fleet: FleetMirror, route: str, record: RouteRecord, endpoints: list[EndpointRecord], config: IngressConfig | None
) -> RouteRow:
    instances = []
    problems = []
    if any(record.admits(one.service) and not (one.fallback_for or one.withdrawal) for one in endpoints):
        endpoints = [one for one in endpoints if not one.fallback_for]
    for endpoint in sorted(endpoints, key=lambda endpoint: endpoint.unit):
        if record.admits(endpoint.service):
            found = target(endpoint, endpoint.routes[route])
            machine = fleet.machine_name(endpoint.machine)
            address = join_host_port(*found) if found else ""
            instances.append(InstanceRow(endpoint.unit, machine, address, bool(endpoint.withdrawal)))
            if endpoint.fallback_for and record.options.fails_open:
                problems.append(f"{endpoint.unit} fails its health check, and serves only because of fail-open")
            elif endpoint.fallback_for:
                problems.append(f"{endpoint.unit} is not ready, because a port is closed or its check does not pass")
            if found is None:
                problems.append(
                    f"{endpoint.unit} is unreachable: add PublishPort=, or run 'argosy network enable' and restart it"
                )
    tls: str = record.tls or (Tls.ACME if config is not None and config.acme else Tls.INTERNAL)
    if route.startswith(TLS):
        tls = "passthrough"
    host = host_of(route)
    used = sum(bool(one.address) and not one.withdrawn for one in instances)
    return RouteRow(
        route=route,
        host=host,
        path=route.removeprefix(host) or "/",
        service=record.service,
        tls=tls,
        state="disabled",
        instances=used,
        endpoints=instances,
        ingresses=[],
        problems=problems,
    )


def _judge(row: RouteRow, reached: dict[str, int]) -> None:
    """Set the state of a route from the number of instances that each machine's HAProxy can connect to."""
    row.ingresses = list(reached)
    if not reached or not row.instances:
        row.state = "no instance" if reached else "no ingress"
        return
    machine, fewest = min(reached.items(), key=lambda pair: pair[1])
    row.state = "serving" if fewest > 0 else "unreachable"
    if fewest < row.instances:
        row.problems.append(
            f"{machine} can connect to {fewest} of {row.instances} instances; check that they listen on the addresses "
            "that --json shows, and the firewall"
        )
