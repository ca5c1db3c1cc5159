"""What options have chosen stays with an application until somebody removes it."""

from __future__ import annotations

import pytest

from argosy_core.rules.apps import choices, confinement
from argosy_core.rules.apps.choices import Choice, Kind
from argosy_core.rules.unitfile.dialect import marked
from kernel.sim import Faults, World

from ..stage import Stage
from .shop import Shop, arguments, container, service

ROUTE = Choice(Kind.ROUTE, "shop.test", "web", "shop.test,port=80")


@pytest.mark.parametrize("choice", [ROUTE, Choice("path", '/opt/50% "off"\n$HOME\\'), Choice("later", "a", "", "b")])
def test_a_choice_is_read_as_it_was_written(choice):
    assert choices.read([f"[X-Argosy]\n{choice.line}\n"]) == [choice]


def test_an_operator_adds_no_choice_but_a_backup_brings_one_back():
    text = marked(container("1", f"{ROUTE.line}\n"))
    assert "only administrators can write Choice=" in confinement.problem("shop", "shop-web.service", text, "", ())
    assert not confinement.problem("shop", "shop-web.service", text, "", (), is_restored=True)


@pytest.fixture
def shop(monkeypatch):
    with World(1, Faults()) as world:
        yield Shop(Stage(world, 1, 1), monkeypatch)


def test_a_release_loses_a_choice_only_if_it_says_so(shop):
    assert not shop.outcome({"db": service("1", f"{ROUTE.line}\n")})
    without = arguments({"db": service("2")})
    for verb in ("app.plan", "app.deploy"):
        assert "'route shop.test' is stored with shop, and this release would lose it" in shop.refusal(verb, **without)
    shop.fleet.do("app.deploy", **without, dropped_choices=[ROUTE.key])
    assert not shop.ended()["reason"]
    assert not choices.read(unit.content for unit in shop.stored().values())
    shop.fleet.do("app.rollback", name="shop")
    assert not shop.ended()["reason"]
    assert choices.read(unit.content for unit in shop.stored().values()) == [ROUTE]
