"""Commands that enable and disable the ingress, and list its routes."""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from brain import commands
from brain.store import Item, Store, prefix_end
from fleet.ingress.claims import Claim, record_of
from fleet.ingress.records import CONFIG, ROUTES, SERVING, UNIT, IngressConfig, RouteRecord, Tls
from fleet.ingress.routes import host_of
from fleet.ingress.servers import target
from fleet.ingress.settings import HAS_INGRESS, check_settings
from fleet.ingress.unit import unit_file
from fleet.records import ENDPOINTS, UNITS, Desired, EndpointRecord, key_of, name_in
from fleet.unitfile import parser, readings
from kernel.errors import BadRequest, Failed
from kernel.host_port import join_host_port

from ...ingress.route_keeper import stored_claims
from ...ingress.sources import routed_endpoint
from ...leader.stored_units import new_record, unit_record
from ...replica.messages import TIMED_OUT, ReplicaError
from ..arguments import Arguments
from ..call import Call
from ..fleet_mirror import FleetMirror
from ..pace import Pace
from ..verbs.ingress import DisableArguments, EnableArguments
from .edits import EDIT_TRIES

#: Seconds between two looks at the machines, and that one must have had a problem before ``enable`` stops waiting.
POLL_S, PATIENCE_S = 0.1, 3.0


class ProxyRow(Struct):
    """HAProxy on one machine: ``serving``, ``starting`` or ``failing``."""

    machine: str
    state: str
    problem: str = ""


class InstanceRow(Struct):
    """An instance that names a route; ``address`` is empty if the ingress cannot reach its port."""

    unit: str
    machine: str
    address: str
    withdrawn: bool


class RouteRow(Struct):
    """A route: ``serving``, ``no instance``, ``no ingress`` or ``disabled``."""

    route: str
    host: str
    path: str
    service: str
    tls: str
    state: str
    instances: int  # that get its requests
    endpoints: list[InstanceRow]
    ingresses: list[str]  # the machines that serve it
    problems: list[str]


class Listing(Struct):
    """The state of the ingress."""

    enabled: bool
    machines: list[ProxyRow]
    routes: list[RouteRow]


def _items(store: Store, prefix: bytes) -> dict[bytes, Item]:
    return dict(store.range(prefix, prefix_end(prefix)))


def _config(item: Item | None) -> IngressConfig | None:
    return IngressConfig.load(item.value) if item is not None else None


# -- enabling and disabling ---------------------------------------------------------------------------


async def enable(call: Call, args: EnableArguments) -> list[ProxyRow]:
    """Store the settings and HAProxy's unit, and wait until it serves or cannot start on each of its machines."""
    await call.fleet.wait_until_ready()
    if older := call.fleet.older_machines(HAS_INGRESS):
        raise Failed(f"the ingress needs version {HAS_INGRESS} on every machine; upgrade {', '.join(older[:10])} first")
    config, deadline = await _store(call, args), call.actor.now() + args.within
    last, since = list[ProxyRow](), call.actor.now()
    while True:
        rows, now = (
            _proxies(call.fleet, config, await call.read(lambda store: _items(store, SERVING))),
            call.actor.now(),
        )
        if rows != last:
            last, since = rows, now
        states = {row.state for row in rows}
        if states == {"serving"} or ("starting" not in states and now - since >= PATIENCE_S):
            return rows
        if now >= deadline:
            waiting = ", ".join(row.machine for row in rows if row.state != "serving")
            raise ReplicaError(TIMED_OUT, f"HAProxy does not serve on {waiting} yet; see 'argosy unit status {UNIT}'")
        await call.actor.sleep(POLL_S)


async def _store(call: Call, args: EnableArguments) -> IngressConfig:
    keys = CONFIG, key_of(UNITS, UNIT)
    for _ in range(EDIT_TRIES):
        items = await call.read(lambda store: [store.live.get(key) for key in keys])
        config = _settings(_config(items[0]) or IngressConfig(), args)
        if not _machines(call.fleet, config):
            wanted = f" has the metadata {' and '.join(config.machine_metadata)}" if config.machine_metadata else ""
            raise BadRequest(f"no machine that takes units{wanted}; 'argosy machine list' shows them")
        content, _ = readings.to_store(UNIT, unit_file(config.machine_metadata))
        record = new_record(content) if items[1] is None else unit_record(items[1].value)
        record = replace(record, content=content, hash=parser.content_hash(content), desired=Desired.LAUNCHED)
        changes = list(zip(keys, items, (config.dump(), record.dump()), strict=True))
        guards = [commands.modified_at(key, item.mod if item is not None else 0) for key, item, _ in changes]
        steps = [commands.put(key, value) for key, item, value in changes if item is None or item.value != value]
        if not steps:
            return config
        if revision := await call.transaction(guards, steps):
            if items[1] is None or items[1].value != record.dump():
                await call.fleet.catch_up(UNITS, revision)
            return config
    raise Failed("too many concurrent changes to the ingress; nothing was changed")


def _settings(stored: IngressConfig, args: EnableArguments) -> IngressConfig:
    config = IngressConfig(
        machine_metadata=stored.machine_metadata if args.machine_metadata is None else tuple(args.machine_metadata),
        acme=stored.acme if args.acme is None else args.acme,
        acme_email=stored.acme_email if args.acme_email is None else args.acme_email,
        acme_authority=stored.acme_authority if args.acme_authority is None else args.acme_authority,
    )
    if not config.acme and (args.acme_email or args.acme_authority):
        raise BadRequest("--acme-email and --acme-authority need --acme URL")
    try:
        check_settings(config)
    except ValueError as error:
        raise BadRequest(str(error)) from None
    return config if config.acme else replace(config, acme_email="", acme_authority="")


def _machines(fleet: FleetMirror, config: IngressConfig) -> list[str]:
    """The machines that should run HAProxy now.  As in MachineMetadata=, any of the values of a key is accepted."""
    accepted: dict[str, set[str]] = {}
    for key, _, value in (pair.partition("=") for pair in config.machine_metadata):
        accepted.setdefault(key, set()).add(value)
    found = []
    for machine, record in fleet.machines().items():
        orders = fleet.orders(machine)
        metadata = orders.merged(record.metadata)
        takes_units = fleet.is_alive(machine) and orders.drain is None and not record.cannot_write
        if takes_units and all(metadata.get(key) in values for key, values in accepted.items()):
            found.append(machine)
    return found


def _proxies(fleet: FleetMirror, config: IngressConfig, serving: dict[bytes, Item]) -> list[ProxyRow]:
    states, record, rows = fleet.states_of(UNIT), fleet.unit(UNIT), []
    for machine in {*_machines(fleet, config), *states}:
        name, state = fleet.machine_name(machine), states.get(machine)
        if record is None or record.desired is not Desired.LAUNCHED:
            rows.append(ProxyRow(name, "failing", f"{UNIT} is stopped; 'argosy ingress enable' starts it"))
        elif state is None or state.run_id != record.on(machine).run_id:
            rows.append(ProxyRow(name, "starting"))
        elif state.active in ("active", "reloading") and key_of(SERVING, machine) in serving:
            rows.append(ProxyRow(name, "serving"))
        elif state.problem or state.active == "failed" or state.sub == "auto-restart":
            exited = f"HAProxy has exited; 'argosy unit logs {UNIT}' shows why"
            rows.append(ProxyRow(name, "failing", state.problem or exited))
        else:
            rows.append(ProxyRow(name, "starting"))
    return sorted(rows, key=lambda row: row.machine)


async def disable(call: Call, args: DisableArguments) -> bool:
    """Remove the settings and HAProxy's unit, and wait until it has stopped; returns whether it was enabled."""
    fleet = call.fleet
    await fleet.wait_until_ready()
    if not await call.read(lambda store: CONFIG in store.live):
        return False
    await call.transaction([], [commands.delete(CONFIG), commands.delete(key_of(UNITS, UNIT))])
    await fleet.until(
        lambda: not (fleet.unit(UNIT) or fleet.placements_of(UNIT) or fleet.states_of(UNIT)) or None,
        args.within,
        lambda: "HAProxy is still stopping on " + ", ".join(sorted(map(fleet.machine_name, fleet.states_of(UNIT)))),
    )
    return True


# -- listing ------------------------------------------------------------------------------------------


async def list_routes(call: Call, _: Arguments) -> Listing:
    """List the routes of the stored units, also while the ingress is disabled."""
    fleet, pace = call.fleet, Pace(call.actor)
    await fleet.wait_until_ready()
    item, serving, records, endpoints = await call.read(
        lambda store: (store.live.get(CONFIG), _items(store, SERVING), _items(store, ROUTES), _items(store, ENDPOINTS))
    )
    config = _config(item)
    proxies = _proxies(fleet, config, serving) if config is not None else []
    claims: dict[str, list[Claim]] = {}
    created: dict[str, int] = {}
    for key, stored in list(fleet.items(UNITS).items()):
        for claim in stored_claims(name_in(UNITS, key), stored):
            claims.setdefault(claim.route, []).append(claim)
            created[claim.unit] = stored.create
            await pace.spend(len(stored.value))
    offered: dict[str, list[EndpointRecord]] = {}
    for endpoint in filter(None, map(routed_endpoint, endpoints.values())):
        for route in endpoint.routes:
            offered.setdefault(route, []).append(endpoint)
    ingresses, rows = [row.machine for row in proxies if row.state == "serving"], []
    for route in sorted(claims):
        published = records.get(key_of(ROUTES, route))
        record = record_of(claims[route], RouteRecord.load(published.value) if published else None, created)
        row = _row(fleet, route, record, offered.get(route, []), config)
        row.ingresses = ingresses if published is not None else []
        row.state = _state(row, config)
        row.problems += sorted(
            {
                f"{c.unit} does not get it: it belongs to {record.service}"
                for c in claims[route]
                if not record.admits(c.service)
            }
        )
        rows.append(row)
    return Listing(config is not None, proxies, rows)


def _row(
    fleet: FleetMirror, route: str, record: RouteRecord, endpoints: list[EndpointRecord], config: IngressConfig | None
) -> RouteRow:
    instances, problems = [], []
    for endpoint in sorted(endpoints, key=lambda endpoint: endpoint.unit):
        if record.admits(endpoint.service):
            found = target(endpoint, endpoint.routes[route])
            machine, address = fleet.machine_name(endpoint.machine), join_host_port(*found) if found else ""
            instances.append(InstanceRow(endpoint.unit, machine, address, bool(endpoint.withdrawal)))
            if found is None:
                problems.append(
                    f"{endpoint.unit} is unreachable: add PublishPort=, or run 'argosy network enable' and restart it"
                )
    tls = record.tls or (Tls.ACME if config is not None and config.acme else Tls.INTERNAL)
    host, used = host_of(route), sum(bool(one.address) and not one.withdrawn for one in instances)
    return RouteRow(
        route, host, route.removeprefix(host) or "/", record.service, tls, "", used, instances, [], problems
    )


def _state(row: RouteRow, config: IngressConfig | None) -> str:
    if config is None:
        return "disabled"
    if not row.ingresses:
        return "no ingress"
    return "serving" if row.instances else "no instance"
