"""Whom the replicas that ``app scale`` adds may preempt."""

from __future__ import annotations

import pytest

from .test_unequal_machines import Pool, pool_of

__all__ = ["pool_of"]

FRONT = {"mem_reservation": "3g", "x-argosy": {"priority": 80}}


def crowded(pool_of, **front: object) -> Pool:
    """Each of three machines has room for two containers, and two are running."""
    pool = pool_of(8, 8, 8)
    pool.deploy("ledger", books={"mem_reservation": "3g"})
    pool.deploy("shop", front=FRONT | front)
    return pool


@pytest.mark.parametrize("front", [{}, {"deploy": {"replicas": 2}}], ids=["single", "template"])
def test_an_operators_surplus_replicas_wait_until_an_administrator_scales(pool_of, front: dict[str, object]) -> None:
    pool = crowded(pool_of, **front)
    pool.act_as(role="operator", applications=["shop"])
    scaled = pool.run("app", "scale", "shop", "front=7")
    assert scaled.exit_code == 0 and "will wait for room (m1: Memory=3G" in scaled.output
    assert pool.hosts("front").total() == 5
    pool.ok("app", "scale", "shop", "front=6", "--no-block")
    pool.world.run(20)
    assert (pool.hosts("books").total(), pool.hosts("front").total()) == (1, 5)

    pool.relay = pool.ask
    scaled = pool.run("app", "scale", "shop", "front=6")
    assert "ledger-books.service cannot run elsewhere, and will be stopped to make room for" in scaled.output
    assert (pool.hosts("books").total(), pool.hosts("front").total()) == (0, 6)


def test_a_running_replica_of_an_operator_fails_over_with_its_priority(pool_of) -> None:
    pool = crowded(pool_of)
    pool.act_as(role="operator", applications=["shop"])
    pool.ok("app", "scale", "shop", "front=5")
    pool.relay = pool.ask
    running = pool.fleet.books.running
    spared = {*running["ledger-books.service"], *running["shop-front.service"]}
    pool.machines[next(name for name in ("m3", "m2", "m1") if name not in spared)].crash()
    pool.wait(lambda: not pool.hosts("books") and pool.hosts("front").total() == 4, 200)


def test_replicas_that_an_operator_has_given_up_return_only_with_a_deployment(pool_of) -> None:
    pool = pool_of(8, 8, 8)
    front = FRONT | {"deploy": {"replicas": 6}}
    pool.deploy("shop", front=front)
    pool.act_as(role="operator", applications=["shop"])
    pool.ok("app", "scale", "shop", "front=5")
    operator = pool.relay
    pool.relay = pool.ask
    pool.deploy("ledger", books={"mem_reservation": "3g"})
    pool.relay = operator
    assert "will wait for room" in pool.run("app", "scale", "shop", "front=6").output
    pool.world.run(20)
    assert (pool.hosts("books").total(), pool.hosts("front").total()) == (1, 5)

    pool.relay = pool.ask
    pool.deploy("shop", front=front | {"environment": {"VERSION": "2"}})
    assert pool.ask("app.status", {"name": "shop"})["state"] == "running"
    assert (pool.hosts("books").total(), pool.hosts("front").total()) == (0, 6)


def test_an_operators_replica_does_not_push_its_own_service_onto_another_application(pool_of) -> None:
    pool = pool_of(8, 8, 8)
    pool.deploy("ledger", books={"mem_reservation": "3g"})
    pool.deploy("shop", front=FRONT, worker=FRONT | {"x-argosy": {"priority": 65}})
    pool.act_as(role="operator", applications=["shop"])
    scaled = pool.run("app", "scale", "shop", "front=5")
    pool.world.run(20)
    assert [pool.hosts(service).total() for service in ("books", "worker", "front")] == [1, 1, 4]
    assert "will wait for room" in scaled.output
