"""Makes sure that visitors no longer depend on a retiring machine."""

from __future__ import annotations

from actors.ingress.steering import inspect_all
from argosy_core.rules.ingress.floating import FLOATING, Floating, peer_host
from argosy_core.rules.ingress.records import ROUTES
from argosy_core.rules.ingress.settings import is_selected
from argosy_core.rules.records import name_in
from argosy_core.rules.retirement.records import NAMED_MAX, Blocker, Plan, Retirement
from argosy_core.rules.steering import dns
from argosy_core.rules.troubles.trouble import argosy
from argosy_core.rules.unitfile.ingress.routes import host_of
from argosy_core.store.store import Store, prefix_end

from ...call import Call
from ...state.ingress import Steering
from .pending import BLOCKED_S, Pending


def _routes_and_vrrp(store: Store) -> tuple[list[str], Floating]:
    routes = [name_in(ROUTES, key) for key, _ in store.range(ROUTES, prefix_end(ROUTES), limit=NAMED_MAX + 1)]
    item = store.live.get(FLOATING)
    return routes, Floating.load(item.value) if item is not None else Floating("")


async def add_to_plan(call: Call, plan: Plan) -> None:
    """Add the ways by which visitors reach the machine. The client looks up the names, as a visitor would."""
    steering = await call.read(Steering)
    if steering.config is None:
        return
    routes, vrrp = await call.read(_routes_and_vrrp)
    records = call.fleet.machines()
    record = records.pop(plan.machine)
    metadata = call.fleet.orders(plan.machine).merged(record.metadata)
    floating = steering.election.addresses if steering.election is not None else vrrp.addresses
    floating = tuple(address.partition("/")[0] for address in floating)
    inspections = await inspect_all(call.actor, call.host.router, call.host.machine, [plan.machine], None)
    seen = [address for found in inspections.values() for address in found.addresses if address not in floating]
    main = {peer_host(record), *dns.public_addresses(seen, metadata)}
    plan.addresses = sorted(main.union(seen).difference(map(peer_host, records.values())))
    maintained = steering.dns.zones if steering.dns is not None else {}
    plan.hosts = sorted({host_of(route) for route in routes if not route.startswith("tcp:")}.difference(maintained))
    if len(routes) > NAMED_MAX:
        plan.warnings.append(f"only the names of the first {NAMED_MAX:,} routes were checked")
    if is_selected(steering.config, metadata):
        plan.floating = list(floating)
        plan.updates.append(f"Remove {', '.join(sorted(main))} from any load balancer or CDN in front of the ingress.")
        if routes:
            plan.blockers += _blockers(call, steering, plan)


def _blockers(call: Call, steering: Steering, plan: Plan) -> list[Blocker]:
    show = (argosy("ingress", "list"),)
    others = {machine for machine, candidate in steering.candidates.items() if not candidate.is_leaving}
    others.discard(plan.machine)
    if not others:
        return [Blocker("no other machine serves the ingress", "See why the others do not", show)]
    problems = steering.problems(call.host.cluster)
    reasons = []
    if steering.election is not None and steering.holder.arrived == plan.machine:
        if "address" in problems:
            reasons.append(f"the floating address cannot move: {problems['address']}")
        elif all(steering.holder.servers.get(machine) == "" for machine in others):
            reasons.append("no other machine can hold the floating address")
    if "records" in problems:
        reasons.append(f"the DNS records cannot be changed: {problems['records']}")
    return [Blocker(reason, "Fix that, and check the result", show) for reason in reasons]


async def move(call: Call, retirement: Retirement) -> Pending | None:
    """Wait until the floating address and the maintained DNS records have left, as they do in any drain."""
    machine = retirement.machine
    steering = await call.read(Steering)
    if not steering.candidates.keys() - {machine}:
        return None
    if steering.election is not None and machine in (steering.holder.chosen, steering.holder.arrived):
        return _waiting_for("the floating address to move", steering.holder.problem)
    state = steering.dns_state
    serving = dns.addresses_of(steering.candidates, state.addresses)
    if steering.dns is not None and not set(state.published).issubset(serving):
        return _waiting_for("the DNS records to change", state.problem)
    return None


def _waiting_for(change: str, problem: str) -> Pending:
    """The machine no longer serves visitors, so a provider that keeps refusing must end the drain."""
    if problem:
        return Pending(f"waiting for {change}: {problem}", BLOCKED_S)
    return Pending(f"waiting for {change}")
