"""Each trouble begins with its cause, keeps its id, and ends with it."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from typing import Any

import msgspec
import pytest

from actors.lock_manager import SetPhase
from actors.operator.command import Command
from actors.replica.messages import TransferLeadership
from argosy.control.troubles.examiner import Examiner
from argosy_core.rules.ingress.certificates.issuer import AcmeError
from argosy_core.rules.ingress.certificates.orders import DAY_S
from argosy_core.rules.troubles.applications.units import CALM_S
from argosy_core.rules.troubles.trouble import Kind, Severity, Trouble, Troubles
from kernel.sim import Faults, World

from ..apps.shop import Shop
from ..ingress.edge import Edge, file
from ..ingress.test_certificates import ACME, HOST, scene
from ..stage import Stage


@pytest.fixture
def world() -> Iterator[World]:
    with World(1, Faults()) as made:
        yield made


def listed(stage: Stage, on: str = "", **args: Any) -> Troubles:
    """The answer of one machine; by default, of the first that runs."""
    if not on:
        return msgspec.convert(stage.fleet.do("troubles", **args), Troubles)
    answer = stage.machine(on).host.control.ask(Command("troubles", args), block=False)
    stage.wait(lambda: answer.done)
    return msgspec.convert(answer.value, Troubles)


def until(stage: Stage, *ids: str) -> list[Trouble]:
    """Wait until everything is checked, and exactly these troubles are listed."""
    end = stage.world.now + 30
    while (found := listed(stage)).unchecked or tuple(trouble.id for trouble in found.troubles) != ids:
        assert stage.world.now < end, found
        stage.world.run(0.25)
    return found.troubles


def test_instances_share_a_trouble_that_their_restart_ends(world: World) -> None:
    stage = Stage(world, 1, 1)
    stage.put(api_="", job="Type=oneshot\n")
    stage.do("unit.start", "api@1", "api@2", "api@3", "job")
    until(stage)
    stage.end("api@1")
    stage.end("api@3")
    stage.wait(lambda: [trouble.count for trouble in listed(stage).troubles] == [2])
    (trouble,) = until(stage, "unit-failed/api@.service")
    assert (trouble.name, trouble.machine, trouble.reason) == ("api@.service", "m1", "exit status 1")
    assert trouble.fix == "argosy unit restart api@1.service api@3.service"
    stage.do("unit.restart", "api@1", "api@3")
    until(stage)


def test_a_restart_loop_lasts_between_crashes_and_ends_by_itself(world: World) -> None:
    stage = Stage(world, 1, 1)
    stage.put(web="Restart=always\nRestartSec=1s\n")
    stage.do("unit.start", "web")
    for crashes in range(4):
        assert len(listed(stage).troubles) == (crashes >= 3)
        stage.end("web")
        world.run(0.5)
        assert len(listed(stage).troubles) == (crashes >= 2)
        world.run(1.0)
    (trouble,) = until(stage, "restart-loop/web.service")
    assert "exit status 1" in trouble.reason and "restarts: 4" in trouble.reason
    world.run(CALM_S)
    until(stage)


def test_a_loop_that_has_hit_its_start_limit_ends_with_a_restart(world: World) -> None:
    stage = Stage(world, 1, 1)
    stage.put(web="Restart=always\n")
    stage.do("unit.start", "web")
    for _ in range(5):
        stage.end("web")
        world.run(0.5)
    assert until(stage, "restart-loop/web.service")[0].fix == "argosy unit restart web.service"
    stage.do("unit.restart", "web")
    until(stage)


def test_a_full_store_is_one_trouble_that_deleting_ends(world: World) -> None:
    def limit(fleet: Any) -> None:
        fleet.settings = dataclasses.replace(fleet.settings, quota_bytes=100_000)

    stage = Stage(world, 1, 1, limit)
    stage.fleet.do("kv.put", key="/k", value="v" * 120_000)
    assert until(stage, "store-full")[0].severity is Severity.CRITICAL
    stage.fleet.do("kv.del", key="/k")
    until(stage)


def test_a_drained_machine_and_an_overdue_lock(world: World) -> None:
    stage = Stage(world, 1, 1)
    stage.put(web="")
    until(stage)
    stage.fleet.do("machine.drain", machine="m1", no_block=True)
    stage.do("unit.start", "web", no_block=True)
    token = stage.fleet.do("lock.acquire", machine="db1", reason="kernel")["token"]
    stage.machine("m1").host.lock_manager.tell(SetPhase("default", "db1", token, "draining", 2))
    waiting, held = until(stage, "unit-unplaced/web.service", "lock-overdue/default/db1")
    assert waiting.fix == "argosy machine undrain MACHINE" and held.fix.endswith("--force -- db1")
    stage.fleet.do("machine.undrain", machine="m1")
    stage.fleet.do("lock.release", machine="db1", force=True)
    until(stage)


def test_a_drain_is_not_blamed_for_a_unit_that_the_machine_would_refuse_anyway(world: World) -> None:
    stage = Stage(world, 1, 1)
    stage.fleet.do("machine.drain", machine="m1", no_block=True)
    stage.put(gpu="[X-Fleet]\nMachineMetadata=gpu=yes\n")
    stage.do("unit.start", "gpu", no_block=True)
    (unplaced,) = until(stage, "unit-unplaced/gpu.service")
    assert unplaced.fix == "argosy machine metadata MACHINE gpu=yes"


def test_unplaced_and_unhealthy_units_have_reasons_on_every_voter_and_after_an_election(world: World) -> None:
    stage = Stage(world, 1)
    stage.put(
        gpu="[X-Fleet]\nMachineMetadata=gpu=yes\n", sick="[X-Argosy]\nHealthCheck=exec:/bin/bad\nHealthStartPeriod=1s\n"
    )
    stage.do("unit.start", "gpu", "sick", no_block=True)
    ids = ("unit-unplaced/gpu.service", "unit-unhealthy/sick.service")
    unplaced, unhealthy = found = until(stage, *ids)
    assert "gpu" in unplaced.reason and "exit status 1" in unhealthy.reason
    assert [listed(stage, name).troubles for name in ("m1", "m2", "m3")] == [found] * 3
    leader = stage.fleet.do("cluster.status")["leader"]
    stage.machine(leader).host.raft.tell(TransferLeadership())
    for _ in range(20):
        answer = listed(stage)
        assert all(one.id in [t.id for t in answer.troubles] or not answer.is_complete(one.kind) for one in found)
        world.run(0.01)
    assert stage.fleet.do("cluster.status")["leader"] not in ("", leader)
    assert unplaced.fix == "argosy machine metadata MACHINE gpu=yes"
    stage.fleet.do("machine.metadata", machine="m2", metadata={"gpu": "yes"})
    stage.do("unit.stop", "sick")
    until(stage)


def test_lost_machines_full_disks_and_a_lost_quorum(world: World) -> None:
    stage = Stage(world, 1, agents=1)
    stage.wait(lambda: [row["state"] for row in stage.fleet.do("machine.list")] == ["ready"] * 4)
    stage.put(db="StateDirectory=db\n[X-Fleet]\nMachineID=m3\n")
    stage.do("unit.start", "db")
    until(stage)
    stage.machine("a1").host.system.problems.report("disk", "disk full: /data has no space", cannot_write=True)
    began = stage.machine("a1").wall()
    world.run(3)  # nobody asks
    (full,) = until(stage, "disk-full/a1")
    assert (full.reason, full.since) == ("/data has no space", pytest.approx(began, abs=1))
    stage.machine("a1").host.system.problems.clear("disk")
    stage.machine("m3").crash()
    lost, waiting = until(stage, "machine-lost/m3", "unit-unplaced/db.service")
    assert lost.since is not None and waiting.reason == "its volume /var/lib/db is on m3, which is lost"
    stage.machine("m2").crash()
    world.run(8)
    alone = listed(stage, "m1")
    assert alone.troubles[0].id == "no-quorum" and set(alone.unchecked) == set(Kind) - {Kind.NO_QUORUM}
    stage.machine("m2").start()
    stage.machine("m3").start()
    until(stage)


def test_a_failed_release_names_its_job_until_another_succeeds(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    shop = Shop(Stage(world, 1, 1), monkeypatch)
    shop.deploy(replicas=1)
    until(shop.stage)
    shop.deploy(replicas=1, migrate="bad")
    (trouble,) = until(shop.stage, "release-failed/shop/2")
    assert (trouble.app, trouble.unit) == ("shop", "shop-migrate.service") and "exit status" in trouble.reason
    shop.deploy(replicas=1, migrate="2")
    until(shop.stage)
    shop.deploy(replicas=1, migrate="bad")
    until(shop.stage, "release-failed/shop/4")
    assert not shop.begin(replicas=1, migrate="2")["changes"]
    until(shop.stage)


def test_a_failed_update_ends_when_it_is_taken_back(world: World) -> None:
    stage = Stage(world, 1, 1)
    good, bad = (file("web", f"HealthCheck=exec:/bin/{check}\nHealthStartPeriod=1s") for check in ("true", "bad"))
    stage.fleet.do("unit.submit", files=[good])
    stage.do("unit.start", "web")
    stage.fleet.do("unit.update", files=[bad], policy="deadline 3s")
    stage.wait(lambda: stage.fleet.do("unit.rollouts")[0]["ended"])
    (trouble,) = listed(stage).troubles
    assert trouble.kind is Kind.RELEASE_FAILED and trouble.reason.startswith("rolled back, because web.service")
    stage.fleet.do("unit.update", files=[good])
    until(stage)


def test_a_certificate_is_a_trouble_from_its_failed_renewal_past_its_expiry() -> None:
    with scene() as s:
        s.route(HOST)
        s.expect({ACME: "valid"})
        until(s)
        s.server.error = AcmeError("connection refused", False)
        for days, severity in ((70, Severity.WARNING), (21, Severity.CRITICAL)):
            s.skip(days * DAY_S)
            (trouble,) = until(s, f"certificate/ingress/{HOST}")
            assert trouble.severity is severity and "connection refused" in trouble.reason
        assert trouble.fix == f"argosy certificate renew {HOST}"
        s.server.error = None
        s.fleet.do("certificate.reissue", name=HOST)
        until(s)


def test_a_route_is_down_only_while_its_unit_should_run(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    edge = Edge(world, monkeypatch)
    edge.ask("ingress.enable")
    edge.ask("unit.submit", files=[file("web", "Port=http\nRoute=shop.example.com,tls=none")])
    edge.do("unit.start", "web")
    until(edge)
    edge.end("web")
    _, down = until(edge, "unit-failed/web.service", "route-down/shop.example.com")
    assert down.unit == "web.service"
    edge.do("unit.stop", "web")
    until(edge)


def test_the_answer_is_bounded_and_only_changes_are_examined(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    stage, nowhere = Stage(world, 1, 1), "[X-Fleet]\nMachineMetadata=a=b\n"
    stage.put(many_=nowhere, one=nowhere, other=nowhere)
    stage.do("unit.start", "many@{1..300}", "one", "other", no_block=True)
    ids = (f"unit-unplaced/{name}.service" for name in ("many@", "one", "other"))
    assert [trouble.count for trouble in until(stage, *ids)] == [300, 1, 1]
    examined, examine = [], Examiner.examine
    monkeypatch.setattr(Examiner, "examine", lambda *args: examined.append(args[1]) or examine(*args))
    cut = listed(stage, limit=2)
    assert cut.omitted == {Kind.UNIT_UNPLACED: 1} and not cut.is_complete(Kind.UNIT_UNPLACED)
    assert len(examined) == len(cut.troubles) == 2
    assert not listed(stage, kinds=["machine-lost"]).troubles
