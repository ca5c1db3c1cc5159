"""The command that tells a client where it should be able to reach the ingress."""

from __future__ import annotations

from contextlib import suppress
from typing import Annotated

import msgspec

from actors.operator.arguments import Arguments
from actors.operator.verbs.traffic.ingress import FIREWALL_HERE, PORTS_HERE, Entrance
from argosy_core.rules.cluster.firewall_commands import FirewallKind
from argosy_core.rules.ingress.front import FRONT, Front
from argosy_core.rules.ingress.haproxy.listeners import has_proxies
from argosy_core.rules.ingress.records import CONFIG, SERVING

from ...call import Call
from ...state.ingress import config_of, items_below
from .ingress import proxy_rows
from .routes import ANSWER_S, ASKED_MAX

_Ports = Annotated[list[Annotated[int, msgspec.Meta(ge=1, le=65535)]], msgspec.Meta(min_length=1, max_length=2)]


def ports_here(call: Call, _: Arguments) -> list[int]:
    """The ports of this machine's HAProxy that are not restricted to one address."""
    proxy = call.host.ports.proxy
    return proxy.open_ports() if proxy is not None else []


def firewall_here(call: Call, _: Arguments) -> str:
    """The tool with which this machine's ports are opened."""
    proxy = call.host.ports.proxy
    return (proxy.firewall() if proxy is not None else FirewallKind.UFW).value


async def list_entrances(call: Call, _: Arguments) -> list[Entrance]:
    """Those of the first machines that serve; none behind a load balancer, which alone needs to reach them."""
    await call.fleet.wait_until_ready()
    item, front, serving = await call.read(
        lambda store: (store.live.get(CONFIG), store.live.get(FRONT), items_below(store, SERVING))
    )
    if (config := config_of(item)) is None or (front is not None and has_proxies(Front.load(front.value))):
        return []
    names = {row.machine for row in proxy_rows(call.fleet, config, serving) if row.state == "serving"}
    machines = call.fleet.machines().items()
    asked = sorted((one.name, one.address, machine) for machine, one in machines if one.name in names)[:ASKED_MAX]
    questions = [(machine, verb()) for _name, _address, machine in asked for verb in (PORTS_HERE, FIREWALL_HERE)]
    answers = await call.on_all(questions, ANSWER_S)
    found = []
    for (name, address, _machine), answer, said in zip(asked, answers[::2], answers[1::2], strict=True):
        firewall = next((kind for kind in FirewallKind if kind == said), FirewallKind.UFW)
        with suppress(msgspec.ValidationError):  # no such ports, or a silent host, which other checks report
            found.append(Entrance(name, address, msgspec.convert(answer, _Ports), firewall))
    return found
