"""The new version of a routed service starts before the old one stops, so that no visitor waits."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from actors.replica.messages import Propose
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.records import UNITS, UnitRecord, key_of
from argosy_core.rules.workloads import HealthChanged
from argosy_core.store import commands

from ..visited import CHECK, NOTHING, ROUTE, START_S, UNIT, Visited, site

__all__ = ["site"]

alone = pytest.mark.parametrize("site", [(1, 0)], indirect=True, ids=["alone"])
WITHOUT_CHECK = {"healthcheck": {"disable": True}}
START_FIRST = {"update_config": {"order": "start-first"}}


@pytest.mark.parametrize("site", [(3, 0), (1, 1)], indirect=True, ids=["voters", "agent"])
def test_visitors_switch_once_in_each_release_restart_and_rollback(site: Visited) -> None:
    on_agent = {"placement": {"constraints": ["node.hostname == a1"]}} if "a1" in site.yard.machines else {}
    site.begin(deploy=on_agent)
    for version in "23":
        output = site.release(version, deploy=on_agent)
        assert "stops first" not in output and "visitors" not in output
        site.settles_on(version)
    site.run(0, "restart")
    site.settles_on("3")
    site.run(0, "rollback")
    site.settles_on("2")
    assert site.visits() == ["1", "2", "3", "2"]
    assert [run.version for run in site.runs] == ["1", "2", "3", "3", "2"]
    assert [row["unit"] for row in site.yard.ask("app.status", {"name": "shop"})["instances"]] == [UNIT]


@alone
@pytest.mark.parametrize(
    ("version", "keys"),
    [("exits", {}), ("sick", {}), ("exits", WITHOUT_CHECK), ("sick", WITHOUT_CHECK)],
    ids=["exits", "sick", "exits-without-check", "never-listens"],
)
def test_a_failed_release_leaves_the_old_container_running(site: Visited, version: str, keys: dict) -> None:
    keys = keys | {"restart": "always"}
    first = site.begin(**keys)
    output = site.release(version, 1, **keys)
    assert site.settles_on("1") == [first] and site.visits() == ["1"]
    assert "--order stop-first" in output and "visitors" not in output
    site.release("2", **keys)
    site.settles_on("2")
    assert site.visits() == ["1", "2"]


@alone
def test_visitors_return_when_the_new_version_fails_during_its_monitor_time(site: Visited) -> None:
    first = site.begin(restart="always")
    site.release("brief", 1, restart="always")
    assert site.settles_on("1") == [first]
    assert [answer for answer in site.visits() if answer != NOTHING] == ["1", "brief", "1"]
    assert max(site.waited.values()) < 0.2


@alone
def test_a_failed_release_checks_the_container_that_it_returns_to(site: Visited) -> None:
    site.begin()
    output = site.release("vandal", 1)
    assert "the old version did not come back" in output and "is live, but does not work" in output
    site.world.run(10)
    live = site.yard.fleet.leader().host.raft.view.store.live
    assert UnitRecord.load(live[key_of(UNITS, UNIT)].value).previous is None, "the overlap has not ended"


@alone
@pytest.mark.parametrize("verb", ["deploy", "restart"])
def test_a_new_container_that_exits_without_an_error_has_failed(site: Visited, verb: str) -> None:
    first = site.begin()
    site.fate = "quits"
    site.set_version("2")
    site.run(1, verb)
    assert site.settles_on("1") == [first]
    site.fate = ""
    site.release("3")
    assert site.visits() == ["1", "3"]


@alone
def test_the_list_of_services_has_the_container_that_serves(site: Visited) -> None:
    site.begin()
    before = site.yard.ok("service", "list")
    site.set_version("sick")
    site.run(0, "deploy", "--no-block")
    site.world.run(10)
    assert len(site.alive()) == 2
    assert "1/1" in before and site.yard.ok("service", "list") == before


@alone
@pytest.mark.parametrize("verb", ["deploy", "restart"])
def test_the_old_container_stays_although_its_dependency_is_unhealthy(site: Visited, verb: str) -> None:
    def write(version: str) -> None:
        web = {"environment": {"VERSION": version}, "expose": [80], "healthcheck": CHECK}
        site.write(web=web | {"depends_on": {"db": {"condition": "service_healthy"}}}, db={"healthcheck": CHECK})

    write("1")
    site.run(0, "deploy", "--route", f"web={ROUTE}", "--no-block")
    shims = site.yard.machines["m1"].place.shims
    site.yard.wait(lambda: "shop-db.service" in shims and shims["shop-db.service"].main)
    shims["shop-db.service"].emit(HealthChanged("healthy"))
    site.world.run(20)
    [first] = site.alive()
    site.forget_visits()
    shims["shop-db.service"].emit(HealthChanged("unhealthy"))
    site.world.run(2)
    write("2")
    site.run(0, verb, *(["web"] if verb == "restart" else []), "--no-block")
    site.world.run(320)
    assert site.alive() == [first] and site.visits() == ["1"]
    assert site.yard.fleet.do("app.releases", name="shop")[-1]["ended"]


@alone
@pytest.mark.parametrize("verb", ["stop", "deploy"])
def test_a_stop_and_a_migration_wait_for_the_previous_run(site: Visited, verb: str) -> None:
    def write(version: str) -> None:
        web = {"environment": {"VERSION": "1"}, "expose": [80], "healthcheck": CHECK}
        needs = {"migrate": {"condition": "service_completed_successfully"}}
        site.write(web=web | {"depends_on": needs}, migrate={"environment": {"VERSION": version}})

    def await_migration() -> None:
        site.yard.wait(lambda: "shop-migrate.service" in place.shims and place.shims["shop-migrate.service"].main)

    place = site.yard.machines["m1"].place
    write("1")
    site.run(0, "deploy", "--route", f"web={ROUTE}", "--no-block")
    await_migration()
    place.shims["shop-migrate.service"].end(0, status=0)
    site.world.run(20)
    site.fate = "sick"
    site.run(0, "restart", "web", "--no-block")
    site.yard.wait(lambda: len(site.alive()) == 2)
    write("2")
    site.run(0, verb, *(["--maintenance", "--no-block"] if verb == "deploy" else []))
    if verb == "deploy":
        await_migration()
    assert not site.alive()


@alone
def test_a_restart_that_fails_keeps_the_container(site: Visited) -> None:
    first = site.begin()
    site.fate = "exits"
    assert UNIT in site.run(1, "restart")
    assert site.settles_on("1") == [first] and site.visits() == ["1"]


def test_replicas_are_replaced_one_by_one_without_losing_any(site: Visited) -> None:
    replicas = {"replicas": 2}
    site.begin(deploy=replicas)
    old = site.alive()
    site.release("exits", 1, deploy=replicas)
    assert site.settles_on("1", "1") == old
    site.release("2", deploy=replicas)
    site.settles_on("2", "2")
    assert site.visits() == ["1", "1+2", "2"]


@alone
def test_commands_reach_the_container_that_serves(site: Visited) -> None:
    site.begin()
    site.release("2")
    [second] = site.settles_on("2")
    site.set_version("sick")
    site.run(0, "deploy", "--no-block")
    site.yard.wait(lambda: len(site.alive()) == 2)
    assert site.yard.machines["m1"].host.system.find(f"units/{UNIT}").actor_inbox.actor.unit == second.shim.unit
    assert "hello" in site.yard.ok("app", "exec", "shop", "web", "--", "echo", "hello")
    site.yard.ok("app", "remove", "shop", "--yes")
    site.settles_on()


OBSTACLES = {
    "it can write to /data": {"volumes": ["./data:/data"]},
    "it can write to /cache": {"volumes": ["/cache"]},
    "it uses a device": {"devices": ["/dev/fuse"]},
    "it publishes port 9000": {"ports": ["9000:9000/udp"], "deploy": START_FIRST},
    "its file says so": {"deploy": {"update_config": {"order": "stop-first"}}},
    "it is exclusive": {"x-argosy": {"on_partition": "stop"}, "deploy": START_FIRST},
    "it is a database": {"image": "postgres@sha256:" + "a" * 64, "deploy": START_FIRST},
}


@alone
@pytest.mark.parametrize("why", OBSTACLES)
def test_the_plan_says_why_a_service_stops_first(site: Visited, why: str) -> None:
    site.begin(**OBSTACLES[why])
    site.set_version("2", **OBSTACLES[why])
    assert f"web stops first, because {why}" in site.run(1, "plan")
    site.run(0, "deploy")
    assert site.visits() == ["1", NOTHING, "2"] and site.most_alive == 1


@alone
def test_a_file_may_let_both_versions_write_to_a_volume(site: Visited) -> None:
    keys = {"volumes": ["/srv/data:/data"], "deploy": START_FIRST}
    site.begin(**keys)
    site.release("2", **keys)
    assert site.visits() == ["1", "2"]
    site.most_alive = 0
    site.set_version("3", **keys)
    assert "stops first, because the application is in a maintenance window" in site.run(0, "deploy", "--maintenance")
    assert site.most_alive == 1


@alone
def test_a_second_instance_must_fit_into_the_memory(site: Visited) -> None:
    site.restart(m1={"memory": 2**30})
    keys = {"deploy": {"resources": {"reservations": {"memory": "600M"}}}}
    site.begin(**keys)
    assert "a second instance would not fit into the memory of m1" in site.release("2", **keys)
    assert site.most_alive == 1


@alone
def test_an_older_application_stops_first_until_a_person_decides(site: Visited) -> None:
    site.begin()
    raft, key = site.yard.fleet.leader().host.raft, key_of(APPS, "shop")
    as_stored_by_0_8 = replace(AppRecord.load(raft.view.store.live[key].value), starts_first=None)
    raft.ask(Propose(commands.put(key, as_stored_by_0_8.dump())), block=False)
    site.world.run(1)
    command = "argosy app releases shop --order start-first"
    output = site.release("3")
    assert f"web stops first, because shop dates from an earlier Argosy; '{command}' changes that" in output
    assert f"s; '{command}' avoids that" in output and site.most_alive == 1
    assert command in site.yard.run("doctor").output
    site.yard.ok(*command.split()[1:])
    site.forget_visits()
    site.release("4")
    assert site.visits() == ["3", "4"]
    assert command not in site.yard.run("doctor").output


#: The seconds after the new container's start: before it works, while visitors switch, and while the old one stops.
MOMENTS = (0.0, 1.0, START_S + 0.2, START_S + 1.0, START_S + 10.3, START_S + 11.0)


@pytest.mark.parametrize("victim", ["host", "leader", "machine"])
@pytest.mark.parametrize("fate", ["", "brief"], ids=["good", "bad"])
def test_a_death_at_any_step_leaves_one_instance(site: Visited, victim: str, fate: str) -> None:
    site.begin(restart="always")
    live = "1"
    for number, moment in enumerate(MOMENTS, 2):
        site.fates[str(number)] = fate
        site.set_version(str(number), restart="always")
        site.run(0, "deploy", "--no-block")
        assert site.world.run_until(lambda: len(site.alive()) == 2, 30)
        machine = site.yard.fleet.leader() if victim == "leader" else site.yard.machines[site.runs[-1].machine]
        site.world.run(moment)
        machine.crash(power=victim == "machine")
        site.world.run(20 if victim == "machine" else 1)
        machine.start()
        site.yard.wait(lambda: site.yard.fleet.do("app.releases", name="shop")[-1]["ended"], 120)
        live = live if fate else str(number)
        site.settles_on(live)
        if victim != "machine" and not fate:
            assert NOTHING not in site.visits()
