"""Decides which routes pause while the only instance of a service is replaced, and when they resume."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator
from contextlib import suppress
from ipaddress import ip_address

from msgspec.structs import replace

from argosy_core.rules.apps.records import APPS, AppRecord, Deployment, Phase, Progress, Stage
from argosy_core.rules.apps.releases.history import may_change_services
from argosy_core.rules.apps.restore_record import RESTORES, RestoreRecord
from argosy_core.rules.deploy.overlap import in_front
from argosy_core.rules.ingress.floating import peer_host
from argosy_core.rules.ingress.holds import extension_of, finish_of, hold_of
from argosy_core.rules.ingress.pauses import IN_FLIGHT_S, PAUSES, Pause, under_other_name
from argosy_core.rules.ingress.proxy import HOLD_S
from argosy_core.rules.ingress.records import ROUTES, RouteRecord
from argosy_core.rules.records import (
    MACHINES,
    ORDERS,
    Desired,
    MachineRecord,
    PlaceRecord,
    StateRecord,
    key_of,
    name_in,
)
from argosy_core.rules.steering.dns import public_addresses
from argosy_core.rules.steering.records import HOLDER, Holder
from argosy_core.rules.unitfile.ingress.route_options import NO_OPTIONS, RouteOptions
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.withdrawal import CONFIRM_S_MAX
from argosy_core.store import commands
from argosy_core.store.commands import Operation

from ..leader_actor import Transaction
from .inventory import orders
from .routes_needing import Need, clients_of, need_of, routed_clients, routed_units, service_name
from .view import View

#: Seconds that a service without a health check is given to open its port, if that cannot be seen.
UNCHECKED_START_S = 10.0
#: Seconds from the start of a drain in which the leader chooses another holder of a provider's address.
_CHOICE_S = 2.0
#: Seconds for which a drain waits for that address to move.
_ADDRESS_S = 60.0
#: Seconds for which a record goes on saying that requests fail, so that the command can state the outage.
_FAILING_S_MAX = 3600.0
#: Seconds after the copy of a volume in which the scheduler may have yet to give it a machine.
_SETTLE_S = 10.0
#: Seconds that a start must have lasted if a held request of its own is to be the cause of its failure.
_BLOCKED_S = 1.0


def begin(view: View, unit: str, machine: str) -> list[Operation]:
    """Return the write that pauses the routes which need a unit that is about to leave a machine, if there are any."""
    spec = view.specs.get(unit)
    if not view.items(ROUTES) or spec is None:
        return []
    if view.placements.volumes.fixed(spec) and not _is_being_copied(view, spec):
        return []  # It only stops.
    relief = view.states(unit).get(view.machine_of_relief(unit))
    if relief is not None and relief.is_well(view.units[unit].run_id):
        return []
    return _before_stop(view, spec, machine, stays=False)


def begin_in_place(view: View, unit: str, machine: str, before: bytes, after: bytes) -> list[Operation]:
    """Return the same for a placement that changes from one stored value to another, if that stops its run first."""
    spec = view.specs.get(unit)
    if not view.items(ROUTES) or spec is None or not spec.application:
        return []
    old = PlaceRecord.load(before)
    new = PlaceRecord.load(after)
    stops_first = old.launched and not new.releases(old.run_id) and new.previous is None
    ends_overlap = _has_kept_run(old) and new.previous is not None and new.previous.must_stop
    if not (stops_first or (ends_overlap and not view.is_well(unit))) or not _is_due_back(view, spec):
        return []
    return _before_stop(view, spec, machine, stays=True)


def _has_kept_run(place: PlaceRecord) -> bool:
    return place.previous is not None and not place.previous.must_stop


def begin_renamed(view: View, unit: str, machine: str) -> list[Operation]:
    """Return the same for a unit that a release destroys before it starts the service under another name."""
    state = view.states(unit).get(machine) if view.items(ROUTES) and unit.endswith(".service") else None
    if state is None or not state.gets_requests or state.open_ports == ():
        return []
    successor = under_other_name(unit)
    spec = view.specs.get(successor)
    if spec is None or spec.routes or view.kept(PAUSES, successor) or view.is_well(successor):
        return []
    pause = Pause(spec.service, machine, state.fence, 0.0, (), ports=state.open_ports or (), former=unit)
    return _put_for_stop(view, spec, pause) if _is_due_back(view, spec) else []


def begin_after_loss(view: View, unit: str, machine: str) -> list[Operation]:
    """Return the write that keeps visitors waiting for a unit whose machine is lost together with their own service."""
    spec = view.specs.get(unit) if view.items(ROUTES) else None
    if spec is None or not spec.application or not spec.is_service or spec.routes or _has_stand_in(view, spec):
        return []
    need = need_of(view, spec)
    routed = [one for client in need.clients.values() if client.routes for one in _instances(view, client)]
    if need.routes and not routed:  # It is a known database that no service names.
        routed = list(routed_units(view, spec.application))
    if not routed or _is_served(view, routed):
        return []
    pause = Pause(
        spec.service, machine, view.places[machine, unit].create, 0.0, (), was_ailing=unit in view.reports.ailing
    )
    return _put(view, spec, pause, need)


def _before_stop(view: View, spec: UnitSpec, machine: str, stays: bool) -> list[Operation]:
    unit = spec.name.full
    state = view.states(unit).get(machine)
    state = in_front(state) if state is not None else None
    if state is None or not spec.is_service or _is_paused(view, unit, state):
        return []
    if not state.gets_requests and (spec.routes or not state.open_ports):  # Clients need not wait for its check.
        return []
    if (state.open_ports == () and not spec.routes) or _has_stand_in(view, spec):
        return []
    run = (state.hash, state.run) if stays else None
    pause = Pause(spec.service, machine, state.fence, 0.0, (), run=run, ports=state.open_ports or ())
    pause = replace(pause, was_ailing=state.health == "failing")
    return _put_for_stop(view, spec, pause)


def _put_for_stop(view: View, spec: UnitSpec, pause: Pause) -> list[Operation]:
    """Return the write that begins the pause for a planned stop, which first waits for the requests in flight."""
    need = need_of(view, spec)
    needing = _options(view, need.routes)
    own = _options(view, (route.name for route in spec.routes))
    extra_s = extension_of(needing, IN_FLIGHT_S) + extension_of(own, CONFIRM_S_MAX)
    return _put(view, spec, replace(pause, finish_s=finish_of(needing, IN_FLIGHT_S), extra_s=extra_s), need)


def _options(view: View, routes: Iterable[str]) -> list[RouteOptions]:
    items = (view.kept(ROUTES, route) for route in routes)
    return [RouteRecord.load(item.value).options if item is not None else NO_OPTIONS for item in items]


def _is_over(view: View, pause: Pause, own: Iterable[str] = ()) -> bool:
    """Return whether a pause has used up the time of all its routes, and of the unit's ``own`` ones."""
    hold_s = max(map(hold_of, _options(view, (*pause.routes, *own))), default=HOLD_S)
    return abs(view.now - pause.since) >= hold_s + pause.extra_s


def _put(view: View, spec: UnitSpec, pause: Pause, need: Need) -> list[Operation]:
    """Return the write that begins a pause now, unless no route has visitors to hold."""
    if not (need.routes or spec.routes):
        return []
    clients = sorted(name for name, client in need.clients.items() if _is_served(view, _instances(view, client)))
    begun = replace(pause, since=round(view.now, 3), routes=tuple(need.routes), clients=tuple(clients))
    return [commands.put(key_of(PAUSES, spec.name.full), begun.dump())]


def _has_stand_in(view: View, spec: UnitSpec) -> bool:
    """Return whether another instance serves, and is not about to stop too."""
    others = (other for other in _instances(view, spec) if other != spec.name.full and other in view.units)
    return _is_served(view, (other for other in others if view.units[other].desired is Desired.LAUNCHED))


def _is_due_back(view: View, spec: UnitSpec) -> bool:
    """Return whether a unit is only stopped for a while, and its visitors get no maintenance page meanwhile."""
    item = view.kept(APPS, spec.application) if spec.application else None
    record = AppRecord.load(item.value) if item is not None else None
    if record is not None and record.window is not None:
        return False
    if view.units[spec.name.full].desired is Desired.LAUNCHED or _is_being_copied(view, spec):
        return True
    restore = view.kept(RESTORES, spec.application) if record is not None else None
    if restore is not None and RestoreRecord.load(restore.value).is_interrupting:
        return True
    return record is not None and record.deployment is not None


def _record_of(view: View, application: str) -> AppRecord | None:
    item = view.kept(APPS, application) if application else None
    return AppRecord.load(item.value) if item is not None else None


def _deployment_of(view: View, application: str) -> Deployment | None:
    record = _record_of(view, application)
    return record.deployment if record is not None else None


def _is_deploying(view: View, spec: UnitSpec) -> bool:
    return _deployment_of(view, spec.application) is not None


def upkeep(view: View, refused: Container[str], begun: Container[str] = ()) -> Iterator[Transaction]:
    """Yield the ends of pauses, and the pauses for machines that shut down, which stop their units unasked.

    ``refused`` has the units that no machine takes, and ``begun`` those whose new pauses are not stored yet.
    """
    for key, item in view.items(PAUSES).items():
        if name_in(PAUSES, key) not in begun:
            yield [commands.modified_at(key, item.mod)], _advance(view, key, Pause.load(item.value), refused)
    for machine in sorted(view.machines.shutting_down) if view.items(ROUTES) else ():
        for unit in sorted(view.placements.on.get(machine, ())):
            if not any(_runs_on(view, client, machine) for client in clients_of(view, unit)):  # They stop first.
                yield [], begin(view, unit, machine)


def _active(view: View) -> Iterator[tuple[str, Pause]]:
    """Yield each unit whose pause holds requests, or has just done so."""
    pauses = ((name_in(PAUSES, key), Pause.load(item.value)) for key, item in view.items(PAUSES).items())
    return ((unit, pause) for unit, pause in pauses if pause.is_active(view.now))


def needs_ingress(view: View, machine: str) -> bool:
    """Return whether the ingress of a drained machine may still hold requests for a unit that has left it."""
    return any(pause.machine == machine for _, pause in _active(view))


def awaits_chain(view: View, unit: str, begun: Iterable[str]) -> bool:
    """Return whether another service on a unit's chain of dependencies is moving.

    Their starts would follow each other within one pause, which could then exceed its limit.  ``begun`` has the units
    whose pauses are not stored yet.
    """
    for other in (*begun, *(other for other, _ in _active(view))):
        if other in view.specs and view.specs.shared[other].application == view.specs.shared[unit].application:
            is_client = service_name(view, unit) in routed_clients(view, other)
            if is_client or service_name(view, other) in routed_clients(view, unit):
                return True
    return False


def awaits_address(view: View, machine: str, drained_at: float) -> bool:
    """Return whether a provider's address is about to leave a drained machine, which would cut off held requests."""
    item = view.items(HOLDER).get(HOLDER)
    holder = Holder.load(item.value) if item is not None else Holder()
    patience = _CHOICE_S if holder.chosen in ("", machine) else _ADDRESS_S
    return holder.arrived == machine and abs(view.now - drained_at) < patience


def _is_paused(view: View, unit: str, state: StateRecord) -> bool:
    item = view.kept(PAUSES, unit)
    pause = Pause.load(item.value) if item is not None else None
    return pause is not None and (pause.is_about(state) or not pause.has_resumed)


def _advance(view: View, key: bytes, pause: Pause, refused: Container[str]) -> list[Operation]:
    """Return the write that resumes the routes of a pause, holds them again or deletes its record, if one is due."""
    unit = name_in(PAUSES, key)
    spec = view.specs.get(unit)
    if spec is None:
        return _pass_on(view, key, pause)
    if view.units[unit].desired is not Desired.LAUNCHED and (not _is_due_back(view, spec) or _has_stand_in(view, spec)):
        return [commands.delete(key)]
    if _has_handed_over(view, unit):
        return _moved(view, key, pause)
    if pause.machine in view.machines.shutting_down and _runs_on(view, unit, pause.machine):
        return []  # The pause must not begin a second time.  The ingresses keep the limit themselves.
    if unit in refused and not _is_being_copied(view, spec, _SETTLE_S):
        return [commands.delete(key)]
    if pause.has_resumed:
        return _after_resuming(view, key, spec, pause)
    now = round(view.now, 3)
    extra_s = pause.extra_s - abs(view.now - pause.since)
    resumed = replace(pause, since=now, routes=(), has_resumed=True, extra_s=round(extra_s, 3))
    if _is_back(view, spec, pause):
        return [commands.put(key, replace(resumed, back_since=now).dump())]
    arrived = {machine: state for machine, state in view.states(unit).items() if not pause.is_about(state)}
    is_blocked = any(_may_be_blocked(spec, state) for state in arrived.values() if pause.routes)
    if _is_over(view, pause, (route.name for route in spec.routes)) or (is_blocked and not _is_deploying(view, spec)):
        return [commands.put(key, replace(resumed, failing=pause.routes, is_spent=True).dump())]
    exempt = tuple(sorted({one for machine, state in arrived.items() for one in _sources(view, machine, state)}))
    if pause.routes and exempt != pause.exempt:
        return [commands.put(key, replace(pause, exempt=exempt).dump())]
    return []


def _pass_on(view: View, key: bytes, pause: Pause) -> list[Operation]:
    """End the pause of a destroyed unit, unless a rollback gives its service the former name again."""
    deployment = _deployment_of(view, pause.service.partition(".")[2])
    is_returning = deployment is not None and deployment.phase is Phase.RETURNING
    successor = under_other_name(name_in(PAUSES, key))
    if not is_returning or pause.has_resumed or view.kept(PAUSES, successor) or _is_over(view, pause):
        return [commands.delete(key)]
    return _moved(view, key, pause) if successor in view.specs else []


def _has_handed_over(view: View, unit: str) -> bool:
    """Return whether a unit has been stopped, and its service has been started under the other name."""
    successor = under_other_name(unit)
    is_started = successor in view.specs and view.units[successor].desired is Desired.LAUNCHED
    return is_started and view.units[unit].desired is not Desired.LAUNCHED


def _moved(view: View, key: bytes, pause: Pause) -> list[Operation]:
    """Return the writes with which a pause waits for the service under its other name, unless one does so already."""
    successor = under_other_name(name_in(PAUSES, key))
    puts = [] if view.kept(PAUSES, successor) else [commands.put(key_of(PAUSES, successor), pause.dump())]
    return [*puts, commands.delete(key)]


def _after_resuming(view: View, key: bytes, spec: UnitSpec, pause: Pause) -> list[Operation]:
    """Keep the record until the new run works. After a crash, visitors wait for what is left of the hold."""
    age_s = abs(view.now - pause.since)
    if _is_ready(view, spec, pause):
        if pause.failing or not pause.back_since:
            return [commands.put(key, replace(pause, failing=(), back_since=round(view.now, 3)).dump())]
        is_watched = _is_deploying(view, spec) if pause.is_spent else age_s < spec.update.monitor
        return [] if is_watched or pause.is_active(view.now) else [commands.delete(key)]
    is_renewed = bool(pause.back_since) and abs(view.now - pause.back_since) >= HOLD_S
    if is_renewed or not pause.is_spent:
        extra_s = 0.0 if is_renewed else pause.extra_s
        again = replace(pause, has_resumed=False, is_spent=False, extra_s=extra_s, back_since=0.0)
        return _put(view, spec, again, need_of(view, spec)) or [commands.delete(key)]
    if age_s >= _FAILING_S_MAX:
        return [commands.delete(key)]
    away = replace(pause, failing=pause.failing or tuple(need_of(view, spec).routes), back_since=0.0)
    return [commands.put(key, away.dump())] if away != pause else []


def _may_be_blocked(spec: UnitSpec, state: StateRecord) -> bool:
    """Return whether the pause may have made a start fail, because its requests arrive from an unknown address."""
    has_failed = state.sub == "auto-restart" or state.active == "failed"
    may_have_been_starting = state.is_unproven or spec.container is None
    return has_failed and may_have_been_starting and any(run.ended - run.began >= _BLOCKED_S for run in state.runs[-1:])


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


def _is_back(view: View, spec: UnitSpec, pause: Pause) -> bool:
    clients = (view.dependencies.members(client) for client in pause.clients)
    return _is_ready(view, spec, pause) and all(_is_served(view, units) for units in clients)


def _is_ready(view: View, spec: UnitSpec, pause: Pause) -> bool:
    """Return whether a unit's next run can take the requests, or the stop of the same run has been called off."""
    unit = spec.name.full
    wanted = view.units[unit]
    if wanted.desired is not Desired.LAUNCHED:
        return False
    for machine, state in view.states(unit).items():
        item = view.places.get((machine, unit)) if machine in view.machines.alive else None
        if item is None or state.run_id != wanted.run_id or not PlaceRecord.load(item.value).launched:
            continue
        if state.is_well(wanted.run_id) or (pause.was_ailing and any(not one.withdrawal for one in state.endpoints)):
            is_needed = pause.routes or pause.failing or not spec.routes
            return not is_needed or _suits_clients(view, spec, pause, state)
    return False


def _suits_clients(view: View, spec: UnitSpec, pause: Pause, state: StateRecord) -> bool:
    """Return whether a ready run can serve. One with other ports waits for the clients that its release changes."""
    if state.open_ports is None:  # Its machine cannot see its ports.
        return state.health == "passing" or view.now - state.since >= UNCHECKED_START_S
    if not state.open_ports:
        return state.health == "passing" and not _awaits_clients(view, spec, pause)
    keeps_ports = set(pause.ports).issubset(state.open_ports) or set(pause.ports).issuperset(state.open_ports)
    return keeps_ports or not _awaits_clients(view, spec, pause)


def _awaits_clients(view: View, spec: UnitSpec, pause: Pause) -> bool:
    """Return whether a release may still change the clients. Held requests wait for its end, since it may go back."""
    record = _record_of(view, spec.application)
    if record is None or record.deployment is None or not may_change_services(record):
        return False
    if pause.routes or not pause.clients:
        return True
    deployment = record.deployment
    return not all(_is_replaced(view, client, deployment.progress.get(client)) for client in pause.clients)


def _is_replaced(view: View, service: str, progress: Progress | None) -> bool:
    """Return whether all units of a service serve in runs that a release has started, which it may still monitor."""
    if progress is None or progress.stage is not Stage.ROLLING:
        return progress is not None and progress.stage in (Stage.UP, Stage.DONE)
    units = view.dependencies.members(service)
    states = (state for unit in units for state in view.states(unit).values())
    is_new = all(state.since >= progress.since and in_front(state) is state for state in states)
    return is_new and all(view.is_well(unit) for unit in units)


def _runs_on(view: View, unit: str, machine: str) -> bool:
    state = view.states(unit).get(machine)
    return state is not None and state.is_busy and not state.is_halted and state.sub != "exited"


def _is_being_copied(view: View, spec: UnitSpec, grace_s: float = 0.0) -> bool:
    """Return whether a volume of a unit is being moved, converted, or restored by itself.

    An operation still counts for ``grace_s`` seconds after its end.
    """
    operations = (operation for volume in spec.volumes for operation in view.placements.volumes.operations(volume))
    copies = (one for one in operations if one.kind == "move" or (one.kind == "restore" and not one.is_held))
    return any(not one.phase.is_over or abs(view.now - one.since) < grace_s for one in copies)


def _instances(view: View, spec: UnitSpec) -> Iterable[str]:
    """Return all instances of a unit's template, or else the unit itself."""
    return view.stored.scan_instances(spec.name.template) if spec.name.template else [spec.name.full]


def _is_served(view: View, units: Iterable[str]) -> bool:
    return any(unit in view.units and view.is_well(unit) for unit in units)
