"""A release pays its monitor time once where that is safe, and nobody waits for that of a rollback."""

from __future__ import annotations

from itertools import pairwise
from typing import Any

import pytest

from actors.local import identity
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.records import key_of

from ....argosy_core.rules.compose.projects import volume
from ...fleet import Fleet
from ..test_depends_on import Composed, shop
from ..visited import CHECK, NOTHING, ROUTE, Run, Visited, site

__all__ = ["shop", "site"]

alone = pytest.mark.parametrize("site", [(1, 0)], indirect=True, ids=["alone"])
MONITOR_S = 10
NAMES = ["api", "gateway", "web", "proxy"]
STARTED = {"condition": "service_started"}


def chain(edition: int, **keys: Any) -> dict[str, Any]:
    """Each service depends on the one before it."""
    shared = {"restart": "always", "environment": {"EDITION": str(edition)}} | keys
    return {"api": shared} | {name: shared | {"depends_on": {first: STARTED}} for first, name in pairwise(NAMES)}


def record(fleet: Fleet) -> AppRecord:
    return AppRecord.load(fleet.leader().host.raft.view.store.live[key_of(APPS, "shop")].value)


def last_release_s(shop: Composed) -> float:
    release = record(shop.fleet).releases[-1]
    return release.ended - release.began


def roll_back(shop: Composed) -> str:
    shop.started.clear()
    shop.fleet.do("app.rollback", name="shop")
    return str(shop.ended()["reason"])


def change_leader(shop: Composed) -> None:
    leader = shop.fleet.leader()
    leader.crash(power=False)
    leader.start()


# -- without visitors ------------------------------------------------------------------------------


def test_a_chain_pays_once_in_a_release_and_nothing_in_a_rollback(shop: Composed) -> None:
    assert not shop.up(chain(1)) and not shop.up(chain(2, image="r.example/app:2"))
    assert shop.started == NAMES and MONITOR_S < last_release_s(shop) < 20
    assert not roll_back(shop)
    assert shop.started == NAMES and last_release_s(shop) < 8
    live = record(shop.fleet)
    assert live.monitoring is not None
    shop.world.run(MONITOR_S)
    monitored = record(shop.fleet)
    assert monitored.monitoring is None and (monitored.current, monitored.releases) == (3, live.releases)


def test_replicas_return_as_each_is_ready_once_the_first_has_been_monitored(shop: Composed) -> None:
    for edition in (1, 2):
        assert not shop.up({"api": chain(edition, deploy={"replicas": 3})["api"]})
    assert last_release_s(shop) > 3 * MONITOR_S
    assert not roll_back(shop)
    assert shop.started == ["api@1", "api@2", "api@3"] and MONITOR_S < last_release_s(shop) < 2 * MONITOR_S


def test_a_rollback_that_fails_late_has_stopped_only_one_replica(shop: Composed) -> None:
    for edition in (1, 2):
        assert not shop.up({"api": chain(edition, restart="no", deploy={"replicas": 3})["api"]})
    shop.started.clear()
    shop.fleet.do("app.rollback", name="shop")
    shop.world.run(MONITOR_S - 2)
    shop.stage.end("shop-api@1")
    assert shop.ended()["reason"] and set(shop.started) == {"api@1"}


def test_a_rollback_lets_an_unchecked_dependency_boot_if_nothing_would_restart_its_dependent(shop: Composed) -> None:
    for edition in (1, 2):
        assert not shop.up({"api": chain(edition)["api"], "gateway": chain(edition, restart="no")["gateway"]})
    shop.started.clear()
    shop.fleet.do("app.rollback", name="shop")
    shop.world.run(MONITOR_S - 1)
    assert shop.started == ["api"]
    assert not shop.ended()["reason"] and shop.started == ["api", "gateway"]


@pytest.mark.parametrize("failing", NAMES)
def test_a_late_failure_of_any_level_undoes_all_of_them(shop: Composed, failing: str) -> None:
    services = chain(2)
    services[failing] = services[failing] | {"restart": "no"}
    assert not shop.up(chain(1))
    before = {unit: stored.hash for unit, stored in shop.stored().items()}
    shop.submit(services)
    shop.stage.wait(lambda: "proxy" in shop.started, 40)
    shop.world.run(1)
    shop.stage.end(f"shop-{failing}")
    assert failing in shop.ended()["reason"]
    assert {unit: stored.hash for unit, stored in shop.stored().items()} == before
    assert set(shop.states().values()) == {"running"}


def test_a_new_leader_goes_on_monitoring_a_live_rollback(shop: Composed) -> None:
    slow = {"deploy": {"update_config": {"monitor": "40s"}}}
    fragile = {"api": chain(1, restart="no", **slow)["api"]}
    assert not shop.up(chain(1, **slow) | fragile) and not shop.up(chain(2))
    second = {unit: stored.hash for unit, stored in shop.stored().items()}
    assert not roll_back(shop)
    change_leader(shop)
    shop.world.run(10)
    shop.stage.end("shop-api")
    shop.stage.wait(lambda: bool(shop.releases()[-1]["reason"]))
    assert "api" in shop.ended()["reason"] and shop.status()["release"] == 2
    assert {unit: stored.hash for unit, stored in shop.stored().items()} == second


def test_a_long_monitor_time_neither_refuses_the_next_command_nor_is_cut_short(shop: Composed) -> None:
    for edition in (1, 2):
        assert not shop.up({"api": chain(edition, deploy={"update_config": {"monitor": "50s"}})["api"]})
    began = shop.world.now
    shop.fleet.do("app.rollback", name="shop")
    assert not shop.ended(60)["reason"] and record(shop.fleet).monitoring is not None
    shop.fleet.do("app.restart", name="shop", no_block=True)
    assert 50 < shop.world.now - began < 60


@pytest.mark.parametrize("verb", ["rollback", "stop", "remove"])
def test_the_ways_out_of_an_emergency_do_not_wait_for_the_monitoring(shop: Composed, verb: str) -> None:
    for edition in (1, 2, 3):
        assert not shop.up({"api": chain(edition)["api"]})
    assert not roll_back(shop) and record(shop.fleet).monitoring is not None
    began = shop.world.now
    shop.fleet.do(f"app.{verb}", name="shop")
    assert shop.world.now - began < 2


def test_a_rollback_stays_if_a_person_stops_it_or_it_fails_after_its_monitor_time(shop: Composed) -> None:
    assert not shop.up({"api": chain(1, restart="no")["api"]})
    for edition in (2, 3):
        assert not shop.up({"api": chain(edition)["api"]}) and not roll_back(shop)
        if edition == 2:
            shop.after("stop", "api")
            shop.after("start", "api")
        else:
            shop.world.run(MONITOR_S + 1)
        shop.stage.end("shop-api")
        shop.world.run(5)
        assert not shop.releases()[-1]["reason"] and record(shop.fleet).monitoring is None


def test_a_rollback_waits_once_if_it_destroys_a_service_or_an_older_host_may_lead(
    shop: Composed, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert not shop.up(chain(1)) and not shop.up(chain(2) | {"cache": {}})
    assert not roll_back(shop) and MONITOR_S < last_release_s(shop) < 20
    monkeypatch.setattr(identity, "VERSION", "0.11.0")
    shop.fleet.machines[1].crash(power=False)
    shop.fleet.machines[1].start()
    shop.stage.wait(lambda: "0.11.0" in {row["argosy"] for row in shop.fleet.do("machine.list")})
    assert not shop.up(chain(3))
    assert not roll_back(shop) and MONITOR_S < last_release_s(shop) < 20
    assert record(shop.fleet).monitoring is None


@pytest.mark.parametrize(
    "keys",
    [
        {"volumes": [volume("data", "/data")]},
        {"image": "r.example/app:2", "environment": {"DATABASE_URL": "postgres://elsewhere/shop"}},
        {"restart": "no"},
    ],
    ids=["volume", "migration", "no-restart"],
)
def test_the_order_is_kept_where_an_early_start_could_do_harm(shop: Composed, keys: dict[str, Any]) -> None:
    first, second = ({name: chain(edition)[name] for name in NAMES[:2]} for edition in (1, 2))
    second["gateway"] |= keys
    assert not shop.up(first) and not shop.up(second)
    assert last_release_s(shop) > 2 * MONITOR_S


# -- with visitors ---------------------------------------------------------------------------------


def write_pair(site: Visited, api: str, web: str, order: str = "start-first") -> None:
    """The routed ``web`` needs ``webapi``."""
    shared = {"expose": [80], "healthcheck": CHECK, "restart": "always", "deploy": {"update_config": {"order": order}}}
    site.write(
        webapi=shared | {"environment": {"VERSION": api}},
        web=shared | {"environment": {"VERSION": web}, "depends_on": ["webapi"]},
    )


def begin_pair(site: Visited, order: str = "start-first") -> None:
    write_pair(site, "api-1", "1", order)
    site.run(0, "deploy", "--route", f"web={ROUTE}", "--route", "webapi=api.test")
    site.world.run(2)
    site.forget_visits()


def versions(site: Visited) -> list[str]:
    return sorted(run.version for run in site.alive())


def began(site: Visited, version: str) -> float:
    return next(run.began for run in reversed(site.runs) if run.version == version)


@alone
@pytest.mark.parametrize("is_canceled", [False, True], ids=["crash", "cancel"])
def test_visitors_return_to_the_previous_dependent_if_its_dependency_falters(site: Visited, is_canceled: bool) -> None:
    begin_pair(site)
    first = site.alive()
    write_pair(site, "api-2", "2")
    assert "monitor time" not in site.run(0, "deploy", "--no-block")
    site.yard.wait(lambda: site.visits() == ["1", "2"])
    assert versions(site) == ["1", "2", "api-1", "api-2"]
    if is_canceled:
        site.run(0, "rollback")
        assert site.alive() == first and site.visits() == ["1", "2", "1"]
        return
    next(run for run in site.alive() if run.version == "api-2").shim.end(0, status=1)
    site.world.run(2)
    assert site.visits() == ["1", "2", "1"] and set(map(id, first)) <= set(map(id, site.alive()))
    site.yard.wait(lambda: record(site.yard.fleet).deployment is None, 60)
    assert began(site, "2") > began(site, "api-2") + MONITOR_S
    assert site.visits() == ["1", "2", "1", "2"] and versions(site) == ["2", "api-2"]


@alone
def test_services_that_hold_visitors_keep_their_order_and_leave_a_break(site: Visited) -> None:
    begin_pair(site, "stop-first")
    write_pair(site, "api-2", "2", "stop-first")
    said = site.run(0, "deploy")
    assert "web waits for the monitor time of each dependency, because a late failure would keep visitors" in said
    assert began(site, "2") > began(site, "api-2") + MONITOR_S
    site.run(0, "rollback")
    assert began(site, "1") > began(site, "api-1") + 8


@alone
def test_a_live_rollback_that_fails_returns_to_the_container_that_it_has_kept(site: Visited) -> None:
    site.begin()
    site.release("2")
    [second] = site.alive()
    assert "brings release 2 back" in site.run(0, "rollback")
    assert versions(site) == ["1", "2"] and record(site.yard.fleet).current == 3
    site.runs[-1].shim.end(0, status=1)
    assert site.settles_on("2") == [second]
    site.yard.wait(lambda: record(site.yard.fleet).current == 2 and record(site.yard.fleet).deployment is None)
    assert [answer for answer in site.visits() if answer != NOTHING] == ["1", "2", "1", "2"]
    assert max(site.waited.values()) < 0.2


def roll_back_to_late_failure(site: Visited) -> Run:
    """Return from version 2 to version 1, which soon exits and never works again. Return the container of 2."""
    write_with_worker(site, "1", "1")
    site.run(0, "deploy", "--route", f"web={ROUTE}")
    write_with_worker(site, "2", "2")
    site.run(0, "deploy")
    site.forget_visits()
    [second] = (run for run in site.alive() if run.version == "2")
    site.run(0, "rollback")
    returned = next(run for run in site.alive() if run.version == "1")
    site.fates["1"] = "exits"
    site.world.call_later(MONITOR_S / 2, lambda: returned.is_alive and returned.shim.end(0, status=1))
    return second


def write_with_worker(site: Visited, version: str, edition: str) -> None:
    web = {"environment": {"VERSION": version}, "expose": [80], "healthcheck": CHECK, "restart": "always"}
    site.write(web=web, worker={"environment": {"EDITION": edition}, "restart": "always"})


def require_return(site: Visited) -> None:
    """The rollback has been undone, and the visitors have hardly noticed."""
    site.world.run(MONITOR_S)
    site.settles_on("2")
    assert record(site.yard.fleet).find_release(3).failure
    assert [answer for answer in site.visits() if answer != NOTHING] == ["2", "1", "2"]
    assert max(site.waited.values()) < 0.2


@alone
def test_a_broken_release_after_a_failing_rollback_returns_to_the_version_that_works(site: Visited) -> None:
    second = roll_back_to_late_failure(site)
    write_with_worker(site, "exits", "2")
    site.run(1, "deploy")
    require_return(site)
    assert second.is_alive and record(site.yard.fleet).current == 2


@alone
@pytest.mark.parametrize("command", ["stop worker", "scale worker=0", "deploy"])
def test_a_command_for_another_service_does_not_end_the_monitoring(site: Visited, command: str) -> None:
    second = roll_back_to_late_failure(site)
    write_with_worker(site, "2", "3")
    site.run(0, *command.split())
    require_return(site)
    assert second.is_alive


@alone
def test_a_restart_does_not_give_up_the_container_that_a_rollback_has_kept(site: Visited) -> None:
    roll_back_to_late_failure(site)
    site.run(0, "restart")
    require_return(site)


@alone
def test_no_command_is_refused_during_the_monitoring_of_a_rollback(site: Visited) -> None:
    site.begin()
    site.release("2")
    site.release("3")
    site.run(0, "rollback")
    site.run(0, "rollback")
    site.run(0, "restart")
    site.settles_on("1")
    site.run(0, "rollback", "--to", "3")
    site.release("exits", 1)
    site.settles_on("3")
    site.run(0, "rollback", "--to", "2")
    site.release("4")
    site.settles_on("4")
    assert site.visits() == ["1", "2", "3", "2", "1", "3", "2", "4"]
