"""The ingresses of voters and agents follow a login service, and guard its headers on all routes of a service."""

from __future__ import annotations

import pytest

from kernel.sim import Faults, World

from .edge import Edge, file

TOOL = "Route=tool.test,auth=http://login.internal/,auth-header=X-User\nRoute=public.test\nRoute=tcp:2222"


def test_the_proxy_gets_the_instances_of_a_login_service_without_a_route(monkeypatch: pytest.MonkeyPatch) -> None:
    def await_instances(count: int) -> None:
        def counts() -> set[int]:
            return {len(proxy.wanted.logins["login:login.internal"]) for proxy in edge.proxies.values()}

        edge.wait(lambda: all(proxy.wanted and proxy.wanted.logins for proxy in edge.proxies.values()))
        edge.wait(lambda: counts() == {count})

    with World(1, Faults()) as world:
        edge = Edge(world, monkeypatch, agents=1)
        edge.ask("ingress.enable")
        edge.ask("unit.submit", files=[file("login@", "Port=http"), file("other", "Route=other.test")])
        edge.do("unit.start", "login@1", "other")
        edge.ask("unit.submit", files=[file("tool", TOOL)])
        edge.do("unit.start", "tool")
        await_instances(1)
        edge.do("unit.start", "login@2")
        await_instances(2)
        edge.do("unit.stop", "login@1", "login@2")
        await_instances(0)
        wanted = edge.proxies["a1"].wanted
        assert wanted.layout.identities == dict.fromkeys(("tool.test", "public.test"), ("x-user",))
        assert list(wanted.required.values()) == [{("tool.test", "auth")}]
        edge.do("unit.destroy", "tool")
        edge.wait(lambda: not edge.proxies["a1"].wanted.logins and not edge.proxies["a1"].wanted.layout.identities)
