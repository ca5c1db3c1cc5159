"""A simulated cluster whose machines have a proxy that only notes what it is told."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from actors.operator.command import Command
from argosy.control.access import FromToken
from argosy.control.handlers.traffic import ingress
from argosy_core.rules.cluster.firewall_commands import FirewallKind
from argosy_core.rules.ingress.coalescing import OwnProxy
from argosy_core.rules.ingress.floating import FLOATING_UNIT, Announcer, Holding, Share
from argosy_core.rules.ingress.haproxy.request_log import Request, Search
from argosy_core.rules.ingress.haproxy.unit import unit_file
from argosy_core.rules.ingress.proxy import Applied, Done, ProxyError, RouteCounts, Server, Statistics, Traffic, Wanted
from argosy_core.rules.ingress.records import ROUTES, RouteRecord
from argosy_core.rules.records import name_in
from kernel.sim import World

from ..fleet import Fleet
from ..stage import Stage


class SimAnnouncer(Announcer):
    """A keepalived whose state the test sets."""

    directory = "/run/floating-address"

    def __init__(self) -> None:
        self.share: Share | None = None
        self.holding = Holding("standby")
        self.error = ""
        self.repeats = 0

    def is_set_up(self) -> bool:
        return self.share is not None

    def check(self, share: Share, done: Done) -> None:
        done(None, ProxyError(self.error) if self.error else None)

    def apply(self, share: Share | None, done: Done) -> None:
        self.share = share or self.share
        done(self.holding, None)

    prepare = apply

    def repeat_command(self) -> None:
        self.repeats += 1

    def remove(self) -> None:
        self.share = None


class SimProxy:
    """Like HAProxy, it outlives the host process."""

    directory = "/run/ingress"

    def __init__(self) -> None:
        self.wanted: Wanted | None = None
        self.busy: frozenset[str] = frozenset()
        self.busy_routes: frozenset[str] = frozenset()
        self.error = ""
        self.can_connect = True
        self.has_exited = False
        self.health_checks = 0
        self.responses = [0] * 5  # of every route, with a status of 1xx to 5xx
        self.counted: dict[tuple[str, str], Traffic] = {}  # by route and instance
        self.logged = [Request(1.0, "192.0.2.7", "GET", "shop.test", "/", "shop.test", 200, 0.01, 100, "", "")]
        self.announcer = SimAnnouncer()
        self.history: list[dict[str, int]] = []  # the number of servers by route, at each change

    def listening_ports(self) -> list[int]:
        return self.open_ports()

    def open_ports(self) -> list[int]:
        return []

    def firewall(self) -> FirewallKind:
        return FirewallKind.UFW

    def is_set_up(self) -> bool:
        return self.wanted is not None

    def prepare(self, wanted: Wanted | None, done: Done) -> None:
        self.wanted = wanted or self.wanted
        done(None, None if self.wanted else ProxyError("no quorum"))

    def apply(self, wanted: Wanted, done: Done) -> None:
        if self.error:
            done(None, ProxyError(self.error))
            return
        if self.wanted is not None:
            self.wanted = wanted
            self.history.append({route: len(servers) for route, servers in wanted.servers.items()})
        done(Applied(self.wanted is not None and not self.has_exited, self.busy, busy_routes=self.busy_routes), None)

    def statistics(self, routes: tuple[str, ...], done: Done) -> None:
        servers = self.wanted.servers if self.wanted is not None else {}
        responses = tuple(self.responses)
        counts = {route: RouteCounts(responses, len(some) * self.can_connect) for route, some in servers.items()}
        waiting = dict.fromkeys(
            counts, sum(one.requests - one.responses - one.aborted for one in self.counted.values())
        )
        done(Statistics(counts, 0, 0, self.health_checks, open_requests=waiting, waiting_requests=waiting), None)

    def traffic(self, routes: tuple[str, ...], done: Done) -> None:
        done(dict(self.counted), None)

    def accepting(self, routes: tuple[str, ...], done: Done) -> None:
        done({(route, one) for route in routes for one in self.instances(route) if self.can_connect}, None)

    def requests(self, search: Search, routes: tuple[str, ...], done: Done) -> None:
        done(self.logged, ProxyError(self.error) if self.error else None)

    def drawn_hosts(self, proxy: OwnProxy, done: Done) -> None:
        done([], None)

    def try_route(self, server: Server | None, done: Done) -> None:
        done(None, None)

    def remove(self) -> None:
        self.wanted = None

    def instances(self, route: str) -> frozenset[str]:
        """Those that get the requests of a route."""
        return frozenset(server.instance for server in (self.wanted.servers.get(route, ()) if self.wanted else ()))


def add_proxies(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> dict[str, SimProxy]:
    """Give each machine a proxy from its next start on; returns them by name."""
    proxies, ports_of = {machine.name: SimProxy() for machine in fleet.machines}, fleet._ports

    def with_proxy(machine: Any) -> Any:
        ports, *rest = ports_of(machine)
        return replace(ports, proxy=proxies[machine.name], announcer=proxies[machine.name].announcer), *rest

    monkeypatch.setattr(fleet, "_ports", with_proxy)
    # simulated processes do not notify
    monkeypatch.setattr(ingress, "unit_file", lambda pairs: unit_file(pairs).replace("=notify", "=exec"))
    fleet.books.everywhere.update((ingress.UNIT, FLOATING_UNIT))
    return proxies


def file(name: str, keys: str, version: int = 1) -> dict[str, str]:
    """A unit that does not run as root, with these lines of [X-Argosy]."""
    head = f"[Service]\nExecStart=/bin/serve {version}\nUser=app\n[X-Argosy]\nUpdate=monitor 1s\n"
    return {"name": f"{name}.service", "content": f"{head}{keys}\n"}


class Edge(Stage):
    """One voter, m1, and the agents a1, ..."""

    def __init__(self, world: World, monkeypatch: pytest.MonkeyPatch, size: int = 1, agents: int = 0) -> None:
        self.proxies: dict[str, SimProxy] = {}
        super().__init__(world, 1, size, lambda fleet: self.prepare(fleet, monkeypatch), agents)
        self.wait(lambda: [row["state"] for row in self.fleet.do("machine.list")] == ["ready"] * (size + agents))

    def prepare(self, fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
        """Add ports, before the machines start."""
        self.proxies.update(add_proxies(fleet, monkeypatch))

    def send(self, verb: str, token: str = "", on: str = "m1", **args: Any) -> Any:
        """Send a command once, and return its future."""
        command = Command(verb, args)
        return self.machine(on).host.control.ask(FromToken(token, "", command) if token else command, block=False)

    def ask(self, verb: str, token: str = "", **args: Any) -> Any:
        """The answer to a command; raises its refusal."""
        answer = self.send(verb, token, **args)
        self.wait(lambda: answer.done, 90)
        if answer.error is not None:
            raise answer.error
        return answer.value

    def stored(self, prefix: bytes) -> dict[bytes, Any]:
        """The items below a prefix."""
        live = self.machine("m1").host.raft.view.store.live
        return {key: item for key, item in live.items() if key.startswith(prefix)}

    def routes(self) -> dict[str, str]:
        """The service of each published route."""
        return {name_in(ROUTES, key): RouteRecord.load(item.value).service for key, item in self.stored(ROUTES).items()}
