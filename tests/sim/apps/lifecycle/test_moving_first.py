"""A planned move starts a routed service on its next machine before it stops the old instance."""

from __future__ import annotations

import pytest

from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.workloads import HealthChanged

from ...ports.processes import SimHandle
from ..visited import CHECK, NOTHING, START_S, UNIT, Visited, site

__all__ = ["site"]


def holds_only(site: Visited, *expected: str) -> bool:
    """Return whether the visitors of the machines that are not drained have always got one of these answers."""
    return all(set(site.seen[name]) <= set(expected) for name in site.seen if site.proxies[name].wanted is not None)


def drain(site: Visited, machine: str, *options: str):
    return site.yard.run("machine", "drain", machine, *options)


def test_machines_are_drained_in_turn_and_no_visitor_waits(site: Visited) -> None:
    site.write(web={"environment": {"VERSION": "1"}, "expose": [80], "depends_on": ["db"], "restart": "always"}, db={})
    site.run(0, "deploy", "--route", "web=shop.test")
    for _ in range(3):
        [old] = site.settles_on("1")
        site.forget_visits()
        assert drain(site, old.machine).exit_code == 0
        assert not old.is_alive and site.alive()[0].machine != old.machine
        assert holds_only(site, "1")
        site.yard.ok("machine", "undrain", old.machine)


@pytest.mark.parametrize("restart", ["no", "always"])
def test_the_old_instance_serves_until_the_deadline_if_the_new_one_fails(site: Visited, restart: str) -> None:
    old = site.begin(restart=restart)
    site.fate = "exits"
    refused = drain(site, old.machine)
    assert refused.exit_code == 1 and f"{UNIT} keeps running, because its new instance on m" in refused.output
    assert "it serves until its instance on the next machine works" in site.yard.ok("unit", "why", UNIT)
    assert site.yard.ask("app.status", {"name": "shop"})["services"][0]["healthy"] == 1
    assert "hello" in site.yard.ok("app", "exec", "shop", "web", "--", "echo", "hello")

    site.yard.ok("machine", "undrain", old.machine)
    assert site.settles_on("1") == [old] and site.visits() == ["1"]

    drain(site, old.machine, "--deadline", "30s", "--no-block")
    site.world.run(25)
    assert old.is_alive
    site.yard.wait(lambda: not old.is_alive, 15)


def test_a_new_instance_is_not_blamed_while_its_database_moves(site: Visited, monkeypatch: pytest.MonkeyPatch) -> None:
    run = SimHandle.run

    def become_healthy(shim: object) -> None:
        site.fate = ""
        shim.emit(HealthChanged("healthy"))

    def run_database(handle: SimHandle, step: str, command: object) -> None:
        run(handle, step, command)
        if isinstance(command, ContainerRun) and handle._unit == "shop-xdb.service":
            site.world.call_later(30 if site.fate else 1, lambda: become_healthy(handle._shim))

    monkeypatch.setattr(SimHandle, "run", run_database)
    for name in ("m1", "m3"):
        site.yard.ok("machine", "drain", name)
    needs = {"xdb": {"condition": "service_healthy"}}  # By its name, it moves after the web service.
    web = {"environment": {"VERSION": "1"}, "expose": [80], "depends_on": needs, "restart": "always"}
    site.write(web=web, xdb={"healthcheck": CHECK})
    site.run(0, "deploy", "--route", "web=shop.test")
    for name in ("m1", "m3"):
        site.yard.ok("machine", "undrain", name)
    site.fate = "exits"
    site.yard.ok("machine", "drain", "m2")
    assert len(site.runs) > 2 and [run.machine != "m2" for run in site.alive()] == [True]


def test_a_repeated_drain_tries_again(site: Visited) -> None:
    old = site.begin(restart="no")
    site.fate = "exits"
    assert drain(site, old.machine).exit_code == 1
    site.fate = ""
    assert drain(site, old.machine).exit_code == 0 and holds_only(site, "1")


@pytest.mark.parametrize("fate", ["", "sick"], ids=["good", "bad"])
def test_a_release_during_a_move_comes_first(site: Visited, fate: str) -> None:
    old = site.begin()
    site.fates["1"] = "sick"
    drain(site, old.machine, "--no-block")
    site.yard.wait(lambda: len(site.alive()) == 2)
    site.fates["2"] = "exits" if fate else ""
    site.release("2", 1 if fate else 0)
    site.world.run(START_S + 15)
    assert holds_only(site, "1") if fate else holds_only(site, "1", "2")
    assert old.is_alive if fate else [run.machine != old.machine for run in site.alive()] == [True]


@pytest.mark.parametrize("victim", ["source", "target", "leader"])
def test_a_death_during_the_move_leaves_one_instance(site: Visited, victim: str) -> None:
    site.begin(restart="always")
    for moment in (0.0, START_S + 0.5, START_S + 3.5):
        [old] = site.settles_on("1")
        drain(site, old.machine, "--no-block")
        assert site.world.run_until(lambda: len(site.alive()) == 2, 30)
        names = {"source": old.machine, "target": site.runs[-1].machine, "leader": site.yard.fleet.leader().name}
        machine = site.yard.machines[names[victim]]
        site.world.run(moment)
        machine.crash(power=victim != "leader")
        site.world.run(25)
        machine.start()
        site.world.run(10)
        assert [run.machine != old.machine for run in site.alive()] == [True]
        site.yard.ok("machine", "undrain", old.machine)


def test_a_service_with_a_writable_path_stops_first_whatever_its_file_says(site: Visited) -> None:
    old = site.begin(volumes=["/srv/data:/data"], deploy={"update_config": {"order": "start-first"}})
    drain(site, old.machine, "--deadline", "20s", "--no-block")
    site.yard.wait(lambda: not old.is_alive)
    site.world.run(10)
    assert site.most_alive == 1 and not holds_only(site, "1") and holds_only(site, "1", NOTHING)


def test_a_rebalancing_gives_up_and_keeps_the_old_instance(site: Visited) -> None:
    for name in ("m2", "m3"):
        site.yard.ok("machine", "drain", name)
    site.begin(deploy={"replicas": 2})
    old = site.alive()
    for name in ("m2", "m3"):
        site.yard.ok("machine", "undrain", name)
    site.fate = "exits"
    site.yard.ok("cluster", "rebalance", "--apply")
    site.world.run(40)
    assert len(site.runs) > 2 and site.settles_on("1", "1") == old
