"""Commands that let a client see the cluster as a visitor does: the ways into it, and a test of the address."""

from __future__ import annotations

from itertools import islice

from msgspec.structs import replace

from actors.operator.arguments import Arguments
from actors.operator.verbs.traffic.steering import Approaches, TourArguments, TourPlan, TourProgress
from argosy_core.rules.ingress.floating import FLOATING, Floating, peer_host
from argosy_core.rules.ingress.records import ROUTES
from argosy_core.rules.ingress.settings import is_selected
from argosy_core.rules.records import name_in
from argosy_core.rules.steering import dns
from argosy_core.rules.steering.election import staying
from argosy_core.rules.steering.records import ELECTION, TOUR, Provider, Tour
from argosy_core.rules.unitfile.ingress.routes import host_of
from argosy_core.store import commands
from argosy_core.store.store import Store, prefix_end
from kernel.errors import Failed

from ...call import Call
from ...state.ingress import Steering

#: The most routes and machines that a client compares with the DNS.
_LISTED_MAX = 100


def _routes_and_vrrp(store: Store) -> tuple[list[str], Floating]:
    routes = [name_in(ROUTES, key) for key, _ in store.range(ROUTES, prefix_end(ROUTES), limit=_LISTED_MAX)]
    item = store.live.get(FLOATING)
    return routes, Floating.load(item.value) if item is not None else Floating("")


async def approaches(call: Call, _: Arguments) -> Approaches:
    """What a route's name may lead to.  A cluster of one machine, which cannot fail over, lists nothing."""
    await call.fleet.wait_until_ready()
    stored = await call.read(Steering, linearizable=False)
    routes, vrrp = await call.read(_routes_and_vrrp, linearizable=False)
    records = call.fleet.machines()
    if stored.config is None or len(records) < 2:
        return Approaches([], {})
    machines = {}
    for machine in islice(dict.fromkeys([*stored.candidates, *records]), _LISTED_MAX):
        if (record := records.get(machine)) is None:
            continue
        if is_selected(stored.config, metadata := call.fleet.orders(machine).merged(record.metadata)):
            public = dns.public_addresses(stored.dns_state.addresses.get(machine, ()), metadata)
            machines[record.name] = [peer_host(record), *public]
    election = stored.election
    return Approaches(
        hosts=sorted({host_of(route) for route in routes if not route.startswith("tcp:")}),
        machines=machines,
        floating=list(election.addresses if election is not None else vrrp.addresses),
        maintained=sorted(stored.dns.zones) if stored.dns is not None else [],
        has_command=election.provider is Provider.COMMAND if election is not None else bool(vrrp.command),
        problems=stored.problems(call.host.cluster),
    )


def _plan(call: Call, stored: Steering) -> TourPlan:
    election = stored.election
    holder = stored.holder
    if election is None or not election.addresses:
        raise Failed("the test needs a floating address that the cluster moves; see --floating-provider")
    if TOUR in stored.items:
        raise Failed("another 'argosy ingress test' is running; if it was killed, it ends within a few seconds")
    if problem := stored.problems(call.host.cluster).get("address"):
        raise Failed(f"the floating address cannot be tested: {problem}")
    able = {machine: candidate for machine, candidate in stored.candidates.items() if holder.servers.get(machine)}
    if holder.is_moving or holder.chosen not in able:
        raise Failed("the floating address is being moved; try again when 'argosy ingress list' shows its holder")
    others = [machine for machine in staying(able) if machine != holder.chosen and not able[machine].is_leaving]
    others = [machine for machine in others if not able[machine].verdict.is_stalled]
    if not others:
        raise Failed("no other machine can hold the floating address now")
    names = [able[machine].name for machine in (*others, holder.chosen)]
    return TourPlan(list(election.addresses), names, election.move_s)


async def plan_tour(call: Call, _: Arguments) -> TourPlan:
    """What a test would do."""
    return _plan(call, await call.read(Steering))


async def begin_tour(call: Call, args: TourArguments) -> TourPlan:
    """Remember the holder to which the leader returns the address when the test ends, or its client falls silent."""
    stored = await call.read(Steering)
    plan = _plan(call, stored)
    tour = Tour(args.id[:64], stored.holder.chosen, stored.holder.chosen)
    if not await call.transaction(stored.unchanged(ELECTION, TOUR), [commands.put(TOUR, tour.dump())]):
        raise Failed("the ingress was changed at the same time; try again")
    return plan


async def step_tour(call: Call, args: TourArguments) -> TourProgress:
    """Ask for the address on a machine, or renew that request."""
    await call.fleet.wait_until_ready()
    machine = call.fleet.find_machine(args.machine) if args.machine else ""
    stored = await call.read(Steering)
    tour = Tour.load(stored.items[TOUR].value) if TOUR in stored.items else None
    if tour is not None and tour.id == args.id:
        await call.transaction(stored.unchanged(TOUR), [commands.put(TOUR, replace(tour, machine=machine).dump())])
    elif machine:
        raise Failed("the cluster has ended the test, because its settings were changed or this command was silent")
    holder = stored.holder
    return TourProgress(holder.chosen == machine and not holder.is_moving, holder.problem)
