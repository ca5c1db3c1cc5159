"""Storage changes hands only after its old user has ended, and returns if the release fails."""

from __future__ import annotations

import re
from collections.abc import Iterator
from random import Random
from typing import Any

import pytest

from kernel.sim import Faults, World

from ...seeds import few_of
from ...stage import Stage
from ..shop import MIGRATE, Shop, arguments
from .writers import KINDS, Service, Services, Writers

#: A reversed dependency, a rollback that halted a rollout again and again, and a host that restarts during a stop.
REGRESSIONS = (18, 21, 45)
A, B = Service("a"), Service("b")
EDITS: dict[str, tuple[Services, Services]] = {
    "rename": ({"db": A, "app": Service(after="db")}, {"base": A, "app": Service(after="base")}),
    "one-replica": ({"db": A}, {"db@": A}),
    "swap": ({"db": A, "log": B}, {"db": B, "log": A}),
    "split": ({"web": A}, {"db": A, "web": Service(after="db")}),
    "merge": ({"db": A, "web": Service()}, {"web": A}),
}


def writers_in(world: World, kind: str, monkeypatch: pytest.MonkeyPatch, size: int = 1, agents: int = 1) -> Writers:
    stage = Stage(world, 1, size, lambda fleet: setattr(fleet, "has_engines", True), agents)
    stage.wait(lambda: [row["state"] for row in stage.fleet.do("machine.list")] == ["ready"] * (size + agents))
    return Writers(Shop(stage, monkeypatch), kind, monkeypatch)


@pytest.fixture
def site(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Writers]:
    with World(1, Faults()) as world:
        yield writers_in(world, getattr(request, "param", "state"), monkeypatch)


every_kind = pytest.mark.parametrize("site", KINDS, indirect=True)


def unit_files(site: Writers, services: Services, replicas: int = 1) -> list[dict[str, str]]:
    texts = {n: text + f"[X-Argosy]\nReplicas={replicas}\n" * ("@" in n) for n, text in site.texts(services).items()}
    return list(arguments(texts)["files"])


def apply(site: Writers, services: Services, replicas: int = 1) -> Any:
    answer = site.shop.fleet.do("unit.apply", files=unit_files(site, services, replicas), set="shop", prune=True)
    site.settles_on(services, replicas)
    site.shop.stage.wait(lambda: all(row["ended"] for row in site.shop.fleet.do("unit.rollouts")))
    return answer


@every_kind
@pytest.mark.parametrize("edit", EDITS)
def test_a_release_hands_storage_over_and_back(site: Writers, edit: str) -> None:
    old, new = EDITS[edit]
    assert not site.deploy(old)
    assert "shop-last" in site.deploy({**new, "last": Service(version="bad", after=list(new)[-1])})
    site.settles_on(old)
    assert site.deploy({name: one._replace(version="bad") for name, one in new.items()})
    site.settles_on(old)
    assert not site.deploy(new)
    site.settles_on(new)
    site.shop.fleet.do("app.rollback", name="shop")
    assert site.shop.ended()["state"] == "current"
    site.settles_on(old)


@every_kind
@pytest.mark.parametrize("edit", EDITS)
def test_unit_apply_hands_storage_over_and_back(site: Writers, edit: str) -> None:
    old, new = EDITS[edit]
    for services in (old, new, old):
        apply(site, services)


@pytest.mark.parametrize("edit", EDITS)
def test_the_plan_of_unit_apply_names_the_way_back_from_a_failed_successor(site: Writers, edit: str) -> None:
    old, new = EDITS[edit]
    apply(site, old)
    files = unit_files(site, {name: one._replace(version="bad") for name, one in new.items()})
    warnings = site.shop.fleet.do("unit.plan", files=files, set="shop", prune=True)["warnings"]
    [advice] = [one for one in warnings if "does not return" in one and "'argosy unit apply'" in one]
    answer = site.shop.fleet.do("unit.apply", files=files, set="shop", prune=True)
    restarted = {"swap": ["shop-db.service", "shop-log.service"], "split": ["shop-web.service"]}
    assert answer["restarted"] == restarted.get(edit, [])
    site.shop.world.run(15)
    for unit in re.findall(r"to stop (\S+),", advice):
        site.shop.fleet.do("unit.stop", units=[unit])
    site.shop.fleet.do("unit.apply", files=unit_files(site, old), set="shop")
    site.settles_on(old)


def test_the_plan_and_the_status_name_the_handover(site: Writers) -> None:
    site.deploy({"db": A})
    plan = site.shop.release(site.texts({"base": A}))
    assert "shop-db.service stops before shop-base.service starts, because both write to /var/lib/a" in plan["warnings"]
    site.shop.world.run(1)
    assert "shop-db.service still writes to /var/lib/a" in site.shop.stage.why("shop-base")
    assert "shop-db.service still writes to /var/lib/a" in site.shop.status()["services"][0]["detail"]


def test_services_that_share_on_purpose_do_not_wait_for_each_other(site: Writers) -> None:
    site.deploy({"web": A, "worker": A})
    assert not site.deploy({"web": A, "worker": A, "cron": A}) and not site.deploy({"web": A, "jobs": A, "cron": A})
    assert site.shop.stage.log()[2:] == ["+shop-cron", "-shop-worker", "+shop-jobs"]
    assert not site.deploy({"web": Service("a", "2"), "cron": A})
    assert site.shop.stage.log()[5:] == ["-shop-web", "+shop-web"]


def test_a_missing_image_stops_no_writer(monkeypatch: pytest.MonkeyPatch) -> None:
    with World(1, Faults()) as world:
        site = writers_in(world, "volume", monkeypatch)
        site.deploy({"db": A})
        assert "could not be pulled" in site.shop.outcome(
            {"base": site.texts({"base": A})["base"].replace("1_a", "missing")}
        )
        assert site.shop.stage.log() == ["+shop-db"]


def test_a_job_that_needs_both_sides_of_a_handover_runs(site: Writers) -> None:
    site.deploy({"db": Service("ab")})
    job = MIGRATE.format(1) + "[Unit]\nAfter=shop-log.service\n"
    new = {"db": Service("a", after="log"), "log": B, "web": Service(after="migrate")}
    assert not site.shop.outcome(site.texts(new) | {"migrate": job})
    site.settles_on(new)


def test_a_successor_waits_for_a_unit_that_was_destroyed_by_hand(site: Writers) -> None:
    apply(site, {"db": A})
    site.shop.stage.do("unit.destroy", "shop-db", no_block=True)
    apply(site, {"base": A})


@pytest.mark.parametrize("fault", ["partition", "host"])
@pytest.mark.parametrize("edit", ["rename", "swap"])
def test_a_writer_that_ran_on_without_a_lease_ends_first(site: Writers, fault: str, edit: str) -> None:
    shop, keeps, (old, new) = site.shop, "[X-Argosy]\nOnPartition=keep\n", EDITS[edit]
    shop.fleet.do("unit.apply", files=arguments(site.texts(old, keeps))["files"], set="shop")
    site.settles_on(old)
    machine = shop.stage.machine("a1")
    shop.world.partition({"a1"}) if fault == "partition" else machine.crash(power=False)
    shop.stage.wait(lambda: shop.stage.state("a1") == "lost")
    shop.fleet.do("unit.apply", files=arguments(site.texts(new, keeps))["files"], set="shop", prune=True)
    shop.world.run(5)
    shop.world.heal() if fault == "partition" else machine.start()
    site.settles_on(new)


def test_a_release_waits_for_a_writer_that_is_cut_off(site: Writers) -> None:
    shop, keeps = site.shop, "[X-Argosy]\nOnPartition=keep\n"
    shop.outcome(site.texts({"db": A}, keeps))
    shop.release(site.texts({"first": Service(), "base": Service("a", after="first")}, keeps))
    shop.world.run_until(lambda: "shop-db.service" not in shop.stored(), 5)
    shop.world.partition({"a1"})
    shop.world.run(10)
    assert "shop-db.service" not in shop.stored() and "db" in shop.running()
    shop.world.heal()
    assert shop.ended()["state"] == "current" and set(shop.running()) == {"first", "base"}


def test_unit_apply_refuses_a_rename_that_leaves_the_old_unit_running(site: Writers) -> None:
    apply(site, {"db": A})
    refusal = site.shop.refusal("unit.apply", files=unit_files(site, {"base": A}), set="shop")
    assert "shop-db.service" in refusal and "/var/lib/a" in refusal and "--prune" in refusal
    assert list(site.shop.stored()) == ["shop-db.service"]
    apply(site, {"db": A, "base": A})


def test_new_instances_do_not_start_on_the_storage_of_the_old_file(site: Writers) -> None:
    apply(site, {"db@": A})
    site.asked.clear()
    apply(site, {"db@": Service()}, replicas=3)


def test_unit_update_swaps_storage_and_half_a_rollback_is_refused(site: Writers) -> None:
    old, new = EDITS["swap"]
    apply(site, old)
    restarted = site.shop.fleet.do("unit.update", files=unit_files(site, new))["restarted"]
    site.shop.fleet.do("unit.start", units=restarted)  # as the client does
    assert site.shop.running() == {name: one.tag for name, one in new.items()}
    site.settles_on(new)
    assert "shop-log.service writes to /var/lib/a" in site.shop.refusal("unit.rollback", unit="shop-db")
    site.shop.stage.do("unit.stop", "shop-log", no_block=True)
    site.shop.fleet.do("unit.rollback", unit="shop-db")
    site.settles_on({"db": A})


def test_start_first_on_a_single_instance_with_storage_gets_a_warning(site: Writers) -> None:
    def warnings(verb: str, service: Service, replicas: int) -> list[str]:
        more = f"[X-Argosy]\nUpdate=order start-first\nReplicas={replicas}\n"
        given = arguments(site.texts({"db@": service}, more), replicas)
        answer = site.shop.fleet.do(verb, **(given if verb == "app.plan" else {"files": given["files"]}))
        return [warning for warning in answer["warnings"] if "second instance" in warning]

    for verb in ("app.plan", "unit.plan"):
        [warning] = warnings(verb, A, 1)
        assert "writes to /var/lib/a beside the first" in warning
        assert not warnings(verb, A, 2) and not warnings(verb, Service(), 1)


def edited(services: Services, draw: Random, version: str) -> dict[str, Service]:
    """The services after a few random edits; at least one gets the version."""
    new = dict(services)
    for _ in range(draw.randint(1, 3)):
        one, other = draw.choice(sorted(new)), draw.choice(sorted(new))
        free = draw.choice([name for name in "pqrstu" if name not in new and f"{name}@" not in new])
        storage = "".join(sorted(draw.sample("abc", draw.randint(0, 2))))
        match draw.choice(("rename", "replicas", "swap", "mount", "add", "remove")):
            case "rename":
                new[free] = new.pop(one)
            case "replicas":
                new[one[0] if "@" in one else f"{one}@"] = new.pop(one)
            case "swap":
                new[one], new[other] = new[other], new[one]
            case "mount":
                new[one] = new[one]._replace(storage=storage)
            case "add" if len(new) < 4:
                new[free] = Service(storage)
            case "remove" if len(new) > 2:
                del new[one]
    order = draw.sample(sorted(new), len(new))
    for at, name in enumerate(order):
        new[name] = new[name]._replace(after=draw.choice(["", *order[:at]]))
    one = draw.choice(order)
    return new | {one: new[one]._replace(version=version)}


@pytest.mark.parametrize("seed", few_of(range(10), 1, REGRESSIONS))
def test_random_edits_never_add_a_writer_and_good_ones_go_live(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Releases fail, are canceled, and are repaired while they roll back; in odd seeds, hosts restart meanwhile."""
    with World(seed, Faults()) as world:
        site = writers_in(world, list(KINDS)[seed % len(KINDS)], monkeypatch, size=1 + 2 * (seed % 2))
        shop, draw = site.shop, Random(seed)
        live, replicas = {"p": A, "q": B, "r": Service("bc")}, draw.randint(1, 2)
        assert not site.deploy(live, replicas)
        for number in range(2, 8):
            fate = draw.choice(("good", "good", "bad", "canceled", "repaired"))
            new = edited(live, draw, str(number) if fate == "good" else "bad")
            shop.release(site.texts(new), replicas)
            if seed % 2:
                world.run(draw.random() * 10)
                machine = draw.choice(shop.fleet.machines)
                machine.crash(power=False)
                world.run(draw.random())
                machine.start()
            if fate == "canceled":
                world.run(draw.random() * 8)
                if not shop.releases()[-1]["reason"]:
                    shop.fleet.do("app.rollback", name="shop")
            if fate == "repaired":
                shop.stage.wait(lambda: shop.releases()[-1]["reason"], 120)
                world.run(draw.random() * 4)
                fate = draw.choice(("good", "bad"))
                new = edited(live, draw, str(number) if fate == "good" else "bad2")
                shop.release(site.texts(new), replicas)
            release = shop.ended(120)
            assert release["state"] == ("current" if fate == "good" else "failed"), (release, live, new)
            live = new if fate == "good" else live
            site.settles_on(live, replicas)
