"""The passwords of a route reach the ingresses of voters and agents."""

from __future__ import annotations

import pytest

from actors.agent import rights
from argosy_core.rules.unitfile.ingress.passwords import users_in
from kernel.sim import Faults, World

from .edge import Edge, file

ANN, BOB = (f"{user}:$2y$05${'a' * 53}\n".encode() for user in ("ann", "bob"))


def test_a_route_is_served_only_while_its_secret_has_users(monkeypatch: pytest.MonkeyPatch) -> None:
    def expect(secret: bytes, problem: str = "") -> None:
        users = {"staff": users_in(secret)} if secret else {}
        edge.wait(lambda: all(proxy.wanted.layout.users == users for proxy in edge.proxies.values()))
        edge.wait(lambda: all(problem in row["problem"] for row in edge.ask("ingress.list")["machines"]))
        edge.wait(lambda: (edge.ask("ingress.list")["routes"][0]["state"] == "serving") == bool(secret))

    with World(1, Faults()) as world:
        edge = Edge(world, monkeypatch, agents=1)
        edge.ask("ingress.enable")
        answer = edge.ask("unit.submit", files=[file("shop", "Route=shop.test,password-secret=staff")])
        assert "will answer 503: the secret staff is missing" in str(answer)
        edge.do("unit.start", "shop")
        expect(b"", "argosy secret set staff")
        for value in (ANN, BOB):
            edge.ask("secret.set", name="staff", value=value)
            expect(value)
        assert list(edge.proxies["a1"].wanted.required.values()) == [{("shop.test", "password_secret")}]
        assert not rights.uses_secret(edge.machine("m1").host.raft.view.store, "a1", "shop")
        edge.ask("secret.set", name="staff", value=b"ann:plain")
        expect(b"", "line 1 is not USER:HASH")
