"""Decides which routes pause while the only instance of a service moves, and when they resume."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator
from contextlib import suppress
from ipaddress import ip_address

from msgspec.structs import replace

from brain import commands
from brain.commands import Operation
from fleet.ingress.floating import peer_host
from fleet.ingress.pauses import IN_FLIGHT_S, PAUSES, Pause
from fleet.ingress.proxy import HOLD_S
from fleet.ingress.records import ROUTES, RouteRecord
from fleet.ingress.routes import is_stream
from fleet.records import MACHINES, ORDERS, Desired, MachineRecord, StateRecord, key_of, name_in
from fleet.scheduling.dependencies import SERVES_WITHOUT
from fleet.steering.dns import public_addresses
from fleet.steering.records import HOLDER, Holder
from fleet.unitfile.spec import UnitSpec
from fleet.version import JUDGES_UPDATES, lacking
from fleet.volumes import databases
from fleet.withdrawal import DELAY_S

from .inventory import orders
from .leader_actor import Transaction
from .view import View

#: Seconds that a service without a health check is given to open its port.
UNCHECKED_START_S = 10.0
#: Seconds from the start of a drain in which the leader chooses another holder of a provider's address.
_CHOICE_S = 2.0
#: Seconds for which a drain waits for that address to move.
_ADDRESS_S = 60.0


def begin(view: View, unit: str, machine: str) -> list[Operation]:
    """Return the write that pauses the routes which need a unit that is about to leave a machine, if there are any."""
    spec = view.specs.get(unit)
    if not view.items(ROUTES) or spec is None or not spec.is_service:
        return []
    state = view.states(unit).get(machine)
    if state is None or state.endpoint is None or not view.is_well(unit) or _is_paused(view, unit, state.fence):
        return []
    if view.placements.volumes.fixed(spec) and not _is_being_copied(view, spec):
        return []  # It only stops.
    relief = view.states(unit).get(view.machine_of_relief(unit))
    if relief is not None and relief.is_well(state.run_id):
        return []
    if _is_served(view, (other for other in _instances(view, spec) if other != unit)):
        return []
    clients = _routed_clients(view, unit)
    routes = {route.name for client in clients.values() for route in client.routes}
    if spec.application and databases.written(spec) and not routes and not _is_dispensable(view, unit):
        routes = set(_other_routes_of_application(view, spec))
    held = sorted(route for route in routes if not is_stream(route))
    machines = (MachineRecord.load(item.value) for item in view.items(MACHINES).values())
    if not (held or spec.routes) or lacking(JUDGES_UPDATES, machines):
        return []
    pause = Pause(
        service=spec.service,
        machine=machine,
        fence=state.fence,
        since=round(view.now, 3),
        routes=tuple(held),
        clients=tuple(sorted(name for name, client in clients.items() if _is_served(view, _instances(view, client)))),
    )
    return [commands.put(key_of(PAUSES, unit), pause.dump())]


def upkeep(view: View, refused: Container[str]) -> Iterator[Transaction]:
    """Yield the ends of pauses, and the pauses for machines that shut down, which stop their units unasked.

    ``refused`` has the units that no machine takes.
    """
    for key, item in view.items(PAUSES).items():
        yield [commands.modified_at(key, item.mod)], _advance(view, key, Pause.load(item.value), refused)
    for machine in sorted(view.shutting_down) if view.items(ROUTES) else ():
        for unit in sorted(view.placements.on.get(machine, ())):
            if not any(_runs_on(view, client, machine) for client in _clients(view, unit)):  # They stop first.
                yield [], begin(view, unit, machine)


def needs_ingress(view: View, machine: str) -> bool:
    """Return whether the ingress of a drained machine may still hold requests for a unit that has left it."""
    return any(Pause.load(item.value).machine == machine for item in view.items(PAUSES).values())


def awaits_chain(view: View, unit: str, begun: Iterable[str]) -> bool:
    """Return whether another service on a unit's chain of dependencies is moving.

    Their starts would follow each other within one pause, which could then exceed its limit.  ``begun`` has the units
    whose pauses are not stored yet.
    """
    for other in (*begun, *(name_in(PAUSES, key) for key in view.items(PAUSES))):
        if other in view.specs and view.specs.shared[other].application == view.specs.shared[unit].application:
            is_client = _service_name(view, unit) in _routed_clients(view, other)
            if is_client or _service_name(view, other) in _routed_clients(view, unit):
                return True
    return False


def awaits_address(view: View, machine: str, drained_at: float) -> bool:
    """Return whether a provider's address is about to leave a drained machine, which would cut off held requests."""
    item = view.items(HOLDER).get(HOLDER)
    holder = Holder.load(item.value) if item is not None else Holder()
    patience = _CHOICE_S if holder.chosen in ("", machine) else _ADDRESS_S
    return holder.arrived == machine and abs(view.now - drained_at) < patience


def _is_paused(view: View, unit: str, fence: int) -> bool:
    item = view.kept(PAUSES, unit)
    return item is not None and Pause.load(item.value).fence == fence


def _advance(view: View, key: bytes, pause: Pause, refused: Container[str]) -> list[Operation]:
    """Return the write that resumes the routes of a pause or deletes its record, if one is due."""
    unit = name_in(PAUSES, key)
    spec = view.specs.get(unit)
    age = abs(view.now - pause.since)
    if spec is None or view.units[unit].desired is not Desired.LAUNCHED:
        return [commands.delete(key)]
    if pause.machine in view.shutting_down and _runs_on(view, unit, pause.machine):
        return []  # The pause must not begin a second time.  The ingresses keep the limit themselves.
    if pause.has_resumed:
        return [commands.delete(key)] if age >= DELAY_S + IN_FLIGHT_S else []
    if unit in refused and not _is_being_copied(view, spec):
        return [commands.delete(key)]
    arrived = {machine: state for machine, state in view.states(unit).items() if state.fence != pause.fence}
    # The pause may be the cause of a failed start, if the unit's requests arrive from an unknown address.
    has_failed = bool(pause.routes) and any(state.restarts or state.active == "failed" for state in arrived.values())
    if age >= HOLD_S or has_failed or _is_back(view, unit, pause):
        return [commands.put(key, replace(pause, since=round(view.now, 3), routes=(), has_resumed=True).dump())]
    exempt = tuple(sorted({one for machine, state in arrived.items() for one in _sources(view, machine, state)}))
    if pause.routes and exempt != pause.exempt:
        return [commands.put(key, replace(pause, exempt=exempt).dump())]
    return []


def _sources(view: View, machine: str, state: StateRecord) -> Iterator[str]:
    """Yield the addresses from which a unit's requests reach an ingress: its container's, and its machine's.

    Loopback is left out, because all visitors of a local cluster have that address.
    """
    texts = [state.starts_at, *(endpoint.container_address for endpoint in state.endpoints)]
    if (item := view.kept(MACHINES, machine)) is not None:
        record = MachineRecord.load(item.value)
        metadata = orders(view.kept(ORDERS, machine)).merged(record.metadata)
        texts += [peer_host(record), *public_addresses((), metadata)]
    for text in texts:
        with suppress(ValueError):  # It is empty, or a host name.
            if not (address := ip_address(text.partition("%")[0])).is_loopback:
                yield str(address)


def _is_back(view: View, unit: str, pause: Pause) -> bool:
    states = view.states(unit).values()
    listens = any(state.health == "passing" or view.now - state.since >= UNCHECKED_START_S for state in states)
    if not view.is_well(unit) or (pause.routes and not listens):
        return False
    return all(_is_served(view, view.dependencies.members(client)) for client in pause.clients)


def _runs_on(view: View, unit: str, machine: str) -> bool:
    state = view.states(unit).get(machine)
    return state is not None and state.is_busy and not state.is_halted and state.sub != "exited"


def _is_being_copied(view: View, spec: UnitSpec) -> bool:
    """Return whether a volume of a unit is on its way to another machine."""
    operations = (operation for volume in spec.volumes for operation in view.placements.volumes.operations(volume))
    return any(operation.kind == "move" and not operation.phase.is_over for operation in operations)


def _instances(view: View, spec: UnitSpec) -> Iterable[str]:
    """Return all instances of a unit's template, or else the unit itself."""
    return view.stored.scan_instances(spec.name.template) if spec.name.template else [spec.name.full]


def _is_served(view: View, units: Iterable[str]) -> bool:
    return any(unit in view.units and view.is_well(unit) for unit in units)


def _clients(view: View, unit: str) -> Iterator[str]:
    """Yield the started units that start after a unit, as ``depends_on`` is translated, and cannot serve without it."""
    for service in view.dependencies.services_of(unit):
        for client in view.dependencies.clients(service):
            if view.units[client].desired is Desired.LAUNCHED and not _serves_without(view, client, service):
                yield client


def _serves_without(view: View, client: str, service: str) -> bool:
    return service in view.specs.shared[client].related.get(SERVES_WITHOUT, ())


def _is_dispensable(view: View, unit: str) -> bool:
    """Return whether some service declares that it serves without a unit."""
    services = view.dependencies.services_of(unit)
    return any(_serves_without(view, client, one) for one in services for client in view.dependencies.clients(one))


def _routed_clients(view: View, unit: str) -> dict[str, UnitSpec]:
    """Return the services on all chains of dependencies from a route to a unit, each with one of its instances."""
    specs: dict[str, UnitSpec] = {}
    needs: dict[str, set[str]] = {}
    queue = [unit]
    while queue:
        needed = queue.pop()
        for client in sorted(_clients(view, needed)):
            name = _service_name(view, client)
            needs.setdefault(name, set()).add(_service_name(view, needed))
            if name not in specs:
                specs[name] = view.specs[client]
                queue.append(client)
    routed: dict[str, UnitSpec] = {}
    queue = [name for name, spec in specs.items() if spec.routes]
    while queue:
        name = queue.pop()
        if name in specs and name not in routed:
            routed[name] = specs[name]
            queue += needs[name]
    return routed


def _service_name(view: View, unit: str) -> str:
    return view.specs.shared[unit].name.template or unit


def _other_routes_of_application(view: View, spec: UnitSpec) -> Iterator[str]:
    application = spec.application.encode()
    for key, item in view.items(ROUTES).items():
        if application not in item.value:  # Decoding all routes would take long.
            continue
        service = RouteRecord.load(item.value).service
        if service != spec.service and service.partition(".")[2] == spec.application:
            yield name_in(ROUTES, key)
