"""The CPU time of the real nft for one change on a full machine."""

from __future__ import annotations

import resource
from collections import defaultdict
from statistics import median

from argosy_core.rules.network import isolation, translation
from argosy_core.rules.network.differences import Stamp
from argosy_core.rules.network.names_table import Instance, Service
from tests.real.network.packets import CONFIG, GATEWAY, SUBNET, nft, own_namespace
from tests.real.network.site import missing

from ..lab import Lab, MissingError
from ..table import Row

NETWORKS = 100
MEMBERS = 200
ROUNDS = 7
#: The most that a member may cost, as a multiple of one ``add element``.
GOAL = 2.0


def _cost_ms(script: str) -> float:
    before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    nft(script)
    return (sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before) * 1000


def _service(number: int, members: list[str]) -> Service:
    return Service(f"10.160.0.{number + 1}", tuple(Instance("m", address, (), True) for address in members))


def _endpoint_ms(networks: list[list[str]], pools: dict[str, translation.Pool] | None) -> list[float]:
    """Load a service for each network, and withdraw one instance of some of them."""
    stamp = Stamp(f"ip {translation.TABLE}")
    services = [_service(number, members) for number, members in enumerate(networks)]
    nft(stamp.add_to(translation.whole_table(SUBNET, CONFIG.service_range, services, pools)))
    taken = []
    for one in services[:ROUNDS]:
        script = translation.changes({one.address: one}, {one.address: Service(one.address, one.instances[1:])}, pools)
        taken.append(_cost_ms(stamp.add_to(script) if pools else script))
    return taken


def _measure() -> dict[str, list[float]]:
    networks = {str(n): [f"10.128.{machine}.{2 * n + 2}" for machine in range(MEMBERS)] for n in range(NETWORKS)}
    taken: dict[str, list[float]] = defaultdict(list)
    with own_namespace():
        for _ in range(ROUNDS):
            table = isolation.IsolationTable(CONFIG, GATEWAY)
            taken["reload"].append(_cost_ms(table.script(networks, ())))
            taken["leaves"].append(_cost_ms(table.script({**networks, "0": networks["0"][1:]}, ())))
            taken["joins"].append(_cost_ms(table.script(networks, ())))
            taken["element"].append(_cost_ms(f"add element ip {isolation.TABLE} network0 {{ 10.129.0.2 }}\n"))
        taken["chain"] = _endpoint_ms(list(networks.values()), None)
        taken["pool"] = _endpoint_ms(list(networks.values()), {})
    return dict(taken)


def change(_: Lab) -> list[Row]:
    """A member and an endpoint change, beside a single ``add element`` and the scripts that 0.6.0 runs."""
    if reason := missing():
        raise MissingError(reason)
    taken = _measure()
    ms = {name: median(times) for name, times in taken.items()}
    member = max(ms["joins"], ms["leaves"])
    return [
        Row(
            f"CPU time of nft for one member among {NETWORKS} networks of {MEMBERS}",
            f"{member:.1f} ms",
            f"add element {ms['element']:.1f} ms",
            f"{member / ms['element']:.2f}x",
            f"<= {GOAL:g}x",
            member <= GOAL * ms["element"],
            f"the slower of joining and leaving; reloading the table, as 0.6.0 does, takes {ms['reload']:.0f} ms",
            {f"{name} ms": times for name, times in taken.items()},
        ),
        Row(
            f"CPU time of nft for one endpoint among {NETWORKS} services of {MEMBERS}",
            f"{ms['pool']:.1f} ms",
            f"rewriting its chain, as 0.6.0 does: {ms['chain']:.1f} ms",
            f"{ms['pool'] / ms['chain']:.2f}x",
        ),
    ]
