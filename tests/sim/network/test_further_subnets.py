"""A machine takes further subnets when it needs them, and only while every host understands them."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec
import pytest

from argosy_core.rules.network import attachments
from argosy_core.rules.network.records import FURTHER_ALLOWED
from kernel.sim import Faults, World

from . import connected
from .connected import Connected


@pytest.fixture
def site(monkeypatch: pytest.MonkeyPatch) -> Iterator[Connected]:
    with World(1, Faults()) as world:
        yield Connected(world, monkeypatch, agents=1)


@pytest.fixture
def small_subnets(monkeypatch: pytest.MonkeyPatch) -> None:
    """Leave three addresses of each kind in a subnet."""
    usable = attachments._usable

    def first_three(subnets: tuple[str, ...], confined: bool) -> tuple[str, ...]:
        return tuple(address for address in usable(subnets, confined) if int(address.rpartition(".")[2]) < 8)

    monkeypatch.setattr(attachments, "_usable", first_three)


def further(site: Connected) -> list[str]:
    return [subnet for row in site.fleet.do("network.status") for subnet in row["further_subnets"]]


def test_the_scheduler_fills_more_than_one_subnet(site: Connected) -> None:
    site.deploy("shop", 124)
    assert further(site) == [] and site.stored(FURTHER_ALLOWED)
    before = site.containers("a1")
    site.deploy("blog", 2)
    assert len(site.running()) == 130
    assert len(further(site)) == 1
    assert site.containers("a1")[: len(before)] == before
    site.require("rules and names equal the store", lambda: not site.differences())
    assert site.resolve("blog-web@1", "cache").addresses


@pytest.mark.usefixtures("small_subnets")
def test_a_machine_with_a_lesser_problem_gets_one(site: Connected, monkeypatch: pytest.MonkeyPatch) -> None:
    overlay = site.fleet.networks["a1"].overlay
    apply = overlay.apply
    monkeypatch.setattr(
        overlay, "apply", lambda plan: msgspec.structs.replace(apply(plan), problem="a route overlaps the range")
    )
    site.fleet.do("app.deploy", **site.arguments("shop", 2))
    site.require("all run", lambda: len(site.running()) == 4)


@pytest.mark.usefixtures("small_subnets")
@pytest.mark.parametrize("seed", [1, 2])
def test_isolation_and_names_hold_amid_faults(seed: int) -> None:
    connected.play(seed)
