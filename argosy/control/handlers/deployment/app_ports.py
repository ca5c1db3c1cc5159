"""Refuses a release whose ports collide with those of the ingress, before anything starts."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from actors.leader.scheduling.inventory import candidate
from actors.pace import Pace
from argosy_core.rules.apps import choices
from argosy_core.rules.apps.exposure import database_ports
from argosy_core.rules.apps.records import Change, Contents, Part
from argosy_core.rules.apps.service_names import ServiceNames
from argosy_core.rules.images import names as image_names
from argosy_core.rules.ingress.records import CONFIG, ROUTES, IngressConfig
from argosy_core.rules.ingress.settings import is_selected
from argosy_core.rules.records import MACHINES, key_of, name_in
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.host_ports import HostPort, fixed_ports, is_unbound
from argosy_core.rules.unitfile.ingress.routes import TCP, TLS, tcp_port
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store.store import Store
from kernel.errors import Failed

from ...call import Call
from ...fleet_view import view_of
from ...state.app_records import contents
from ...state.ingress import config_of, items_below
from .app_drafts import Draft

_HTTP_PORTS = (80, 443)


async def refuse_collisions(call: Call, draft: Draft) -> None:
    """Raise :class:`Failed` for a port that the release adds, and that the ingress or a container would not get."""
    if not draft.is_new:
        return
    live = contents(call.fleet, draft.name, draft.record.current if draft.record is not None else 0)
    specs = await _specs(call, draft.new)
    before = await _specs(call, live)
    added = _new_stored_routes(specs.values(), draft.new, live)
    config, forwarded = await call.read(_read, linearizable=False)
    if config is None:
        if added:
            raise Failed(f"nothing would serve the route {added[0]}; run 'argosy ingress enable' first")
        return
    forwarded -= _given_up(before, live, draft)
    forwarded |= _forwarded_by(specs.values())
    for name, machines in draft.machines.items():
        if name in specs and machines and draft.changes[name] in (Change.CREATE, Change.UPDATE):
            kept = set(fixed_ports(before[name])) if name in before else set()
            wanted = [port for port in fixed_ports(specs[name]) if port.protocol == "tcp" and port not in kept]
            if port := _taken_everywhere(call, config, wanted, machines, forwarded):
                raise Failed(
                    f"{name}: the ingress has port {port} on every machine that could run it; "
                    f"{_remedy(draft.names, specs[name], port)}. Nothing was changed"
                )
    await _refuse_published(call, draft.name, set(filter(None, map(tcp_port, added))))


def _new_stored_routes(specs: Iterable[UnitSpec], new: Contents, live: Contents) -> list[str]:
    """The routes that ``--route`` adds.  A clone has the choices of its source, but not their routes."""
    routes = {route.name.removeprefix(TLS) for spec in specs for route in spec.routes}
    if not routes:
        return []
    stored = {choice.key for choice in choices.read(live.texts())}
    added = (choice for choice in choices.read(new.texts()) if choice.key not in stored)
    return [choice.subject for choice in added if choice.kind == choices.Kind.ROUTE and choice.subject in routes]


def _read(store: Store) -> tuple[IngressConfig | None, set[int]]:
    """The ingress's settings, and the ports of its TCP routes."""
    routes = items_below(store, key_of(ROUTES, TCP))
    return config_of(store.live.get(CONFIG)), {tcp_port(name_in(ROUTES, key)) for key in routes}


async def _specs(call: Call, release: Contents) -> dict[str, UnitSpec]:
    """By part, the spec of its first unit, if it starts one that may have ports or routes."""
    found = {}
    pace = Pace(call.actor)
    for name, part in release.parts.items():
        if part.units and name.endswith(".service") and part.has_image:
            found[name] = parser.load_shared(part.units[0], part.content)
            await pace.spend(len(part.content))
    return found


def _forwarded_by(specs: Iterable[UnitSpec]) -> set[int]:
    return {tcp_port(route.name) for spec in specs for route in spec.routes} - {0}


def _given_up(specs: Mapping[str, UnitSpec], live: Contents, draft: Draft) -> set[int]:
    """The ports of the live release's routes that are free by the time its successor starts."""
    stopping = (name for name in specs if not _overlaps(live.parts[name], draft.new.parts.get(name)))
    return _forwarded_by(specs[name] for name in stopping if name not in draft.order.starts_first)


def _overlaps(old: Part, new: Part | None) -> bool:
    """Whether an old instance, and so its route, is still there when the first new one starts."""
    return new is None or len(old.units) > 1 or (new.replicas is not None and new.policy.order == "start-first")


def _taken_everywhere(
    call: Call, config: IngressConfig, wanted: list[HostPort], machines: list[str], forwarded: Collection[int]
) -> HostPort | None:
    """A port that the ingress has, if each of these machines has one; preferably that of HTTPS."""
    taken: list[HostPort] = []
    for machine in machines if wanted else ():
        if key_of(MACHINES, machine) not in call.fleet.items(MACHINES):
            continue
        known = candidate(call.fleet.items, machine, is_flapping=False)
        ports = {*known.ingress_ports, *forwarded} if is_selected(config, known.facts) else set()
        taken = [port for port in wanted if port.number in ports]
        if not taken:
            return None
    return max(taken, key=lambda port: (port.number in _HTTP_PORTS, port.number), default=None)


def _remedy(names: ServiceNames, spec: UnitSpec, port: HostPort) -> str:
    service = names.of_stem(database_ports.service_of(spec))
    if port.number not in _HTTP_PORTS:
        return (
            f"the route tcp:{port} uses it. Publish another port; or, if that route is this application's, remove it "
            "in one release, and publish the port in the next"
        )
    if not is_unbound(port.address):
        return f"that includes {port.address}. Remove the address from the port, and add '--route {service}=HOST'"
    if spec.container is not None and image_names.split(spec.container.image)[0].rpartition("/")[2] == "traefik":
        return f"'--adopt-routes --omit {service}' turns Traefik's labels into routes, and leaves Traefik out"
    effect = "pass that name's TLS through, and forward port 80" if port.number == 443 else "serve it with HTTPS"
    return f"'--route {service}=HOST' lets the ingress {effect} (in a unit file, replace the port with Route=)"


async def _refuse_published(call: Call, application: str, ports: set[int]) -> None:
    """A new TCP route would keep another unit from starting on any other ingress machine."""
    if not ports:
        return
    async with view_of(call) as view:
        pace = Pace(call.actor)
        for unit in list(view.state.where):
            spec = view.state.rules(unit)
            for port in fixed_ports(spec) if spec is not None and spec.application != application else ():
                if port.protocol == "tcp" and port.number in ports:
                    raise Failed(f"{unit} uses port {port}; choose another for the route, as in 'tcp:N,port=M'")
            await pace.count()
