"""A stalled machine keeps its services only while they work, and status does not vouch for them."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from actors.leader.scheduling.losses import BRAKE_WINDOW_S
from actors.operator.command import Command
from actors.replica.grace import Grace
from argosy_core.rules.cluster.grace import PAST_STALLS, STUCK_S
from argosy_core.rules.cluster.leases import LEASE_S
from argosy_core.rules.cluster.stalls import STALL_S_MAX
from argosy_core.rules.records import ALIVE, key_of
from argosy_core.rules.scheduling.movable_volumes import LOSS_S
from argosy_core.rules.storage.doubts import DOUBTS, TESTIMONIES
from kernel.sim import Faults

from .. import half_dead
from ..fleet import FleetFailure
from ..half_dead import CONTAINER, DB, SOLO, STATED_S, WEB, HalfDeadSite, HalfDeadWorld
from ..seeds import few_of
from ..shell import in_front_of


@pytest.fixture
def world() -> Iterator[HalfDeadWorld]:
    with HalfDeadWorld(1, Faults()) as world:
        yield world


@pytest.fixture
def site(world: HalfDeadWorld) -> HalfDeadSite:
    return HalfDeadSite(world)


def home_of(site: HalfDeadSite, unit: str, leads: bool = False) -> str:
    home = site.where(unit)
    leader = home if leads else next(name for name in site.fleet.members if name != home)
    if site.fleet.leader().name != leader:
        site.fleet.do("cluster.transfer", to=leader)
    site.world.run(1)
    return home


def has_moved(site: HalfDeadSite, unit: str, home: str, seconds: float) -> bool:
    return site.world.run_until(lambda: bool(site.copies(unit) - {home}), seconds)


def deploy_with_unnamed_volume(site: HalfDeadSite, path: str) -> str:
    """Run ``shop-web``, whose image has a volume that the deployment has not seen, and return its machine."""
    for machine in site.fleet.machines:
        machine.place.image_volumes = (path,)
    text = WEB + "Application=shop\nUpdate=monitor 1s\n"
    site.fleet.do("app.deploy", name="shop", files=[{"name": "shop-web.container", "content": text}])
    site.fleet.books.kept.add("shop-web.service")
    site.wait(lambda: site.fleet.do("app.status", name="shop")["state"] == "running")
    return home_of(site, "shop-web")


def refusal(site: HalfDeadSite, verb: str, **args: object) -> str:
    answer = site.fleet.leader().host.control.ask(Command(verb, args), block=False)
    site.wait(lambda: answer.done)
    return str(answer.error)


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
@pytest.mark.parametrize("fault", ["stuck", "small packets"])
def test_a_database_that_is_down_does_not_wait_for_the_grace_period(
    site: HalfDeadSite, fault: str, leads: bool
) -> None:
    site.start(db=DB)
    home = home_of(site, "db", leads)
    site.strike(home, fault)
    assert not has_moved(site, "db", home, STUCK_S - 1 if fault == "stuck" else LEASE_S)
    assert has_moved(site, "db", home, STATED_S[fault] - STUCK_S + 1)
    assert site.writers("data") == list(site.copies("db") - {home})


def test_a_database_that_ends_on_a_stalled_machine_starts_elsewhere(site: HalfDeadSite) -> None:
    site.start(db=DB)
    home = home_of(site, "db")
    site.machine(home).pause(100)
    assert not has_moved(site, "db", home, 2 * STUCK_S)
    site.end("db")
    assert has_moved(site, "db", home, 8)


def test_a_stalled_machine_keeps_everything_while_the_storage_is_down_for_all(site: HalfDeadSite) -> None:
    site.start(db=DB)
    home = home_of(site, "db")
    site.machine(home).pause(35)
    site.storage.is_down = True
    site.world.run(25)
    site.storage.is_down = False
    site.world.run(15)
    assert site.log() == ["+db"] and site.serves("db")
    assert not [key for key in site.live if key.startswith((DOUBTS, TESTIMONIES))]


def test_a_guard_that_has_never_reported_is_not_missed(site: HalfDeadSite) -> None:
    site.start(web=WEB)
    home = home_of(site, "web")
    site.strike(home, "stuck")
    assert not has_moved(site, "web", home, 2 * STUCK_S)


def test_a_leader_that_was_paused_does_not_blame_the_guard(site: HalfDeadSite) -> None:
    site.start(db=DB)
    site.machine(home_of(site, "db")).pause(30)
    site.world.run(LEASE_S + 1)
    for machine in site.fleet.machines:
        machine.pause(STUCK_S + 2)
    site.world.run(30)
    assert site.log() == ["+db"]


def test_lost_after_still_applies(site: HalfDeadSite) -> None:
    site.start(db=DB + "LostAfter=10s\n")
    home = home_of(site, "db")
    site.strike(home, "stuck")
    assert not has_moved(site, "db", home, STUCK_S + 9)
    assert has_moved(site, "db", home, 5)


def test_a_volume_of_an_image_is_not_given_up_sooner_for_a_shorter_grace_period(site: HalfDeadSite) -> None:
    more = "MovableVolumes=cache\nOnVolumeLoss=start-empty"
    site.start(cache=CONTAINER.format(container="Volume=cache:/data", more=more))
    site.world.run(BRAKE_WINDOW_S)  # in a cluster that has just started, a lost machine counts as booting
    site.fleet.do("cluster.stall-grace", grace_s=0)
    home = home_of(site, "cache")
    site.machine(home).pause(1000)
    site.wait(lambda: key_of(ALIVE, home) not in site.live, LEASE_S + 1)
    assert not has_moved(site, "cache", home, STALL_S_MAX + LOSS_S - 1)
    assert has_moved(site, "cache", home, 5)


def test_nor_is_one_that_has_no_name(site: HalfDeadSite, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.sim.ports.volumes.SimVolumes.have_data", lambda *_: False)  # It is empty.
    site.fleet.do("cluster.stall-grace", grace_s=0)
    home = deploy_with_unnamed_volume(site, "/data")
    site.machine(home).pause(1000)
    site.wait(lambda: key_of(ALIVE, home) not in site.live, LEASE_S + 1)
    assert not has_moved(site, "shop-web", home, STALL_S_MAX - 1)
    assert has_moved(site, "shop-web", home, 5)


@pytest.mark.parametrize(("calm_s", "moves"), [(0.7, True), (12, False)], ids=["a moment", "for long"])
def test_a_machine_earns_its_grace_period_back_only_by_working(site: HalfDeadSite, calm_s: float, moves: bool) -> None:
    site.start(web=WEB)
    site.fleet.do("cluster.stall-grace", grace_s=12)
    home = home_of(site, "web")
    for _ in range(3):
        site.machine(home).pause(8)
        site.world.run(8 + calm_s)
    assert (site.log() != ["+web"]) == moves
    site.wait(lambda: key_of(PAST_STALLS, home) not in site.live, 25)


def test_an_administrator_ends_the_grace_period(site: HalfDeadSite) -> None:
    site.start(web=WEB)
    home = home_of(site, "web")
    assert f"{home} is not stalled" in refusal(site, "machine.end-grace", machine=home)
    site.machine(home).pause(100)
    site.wait(lambda: any(row["stalled"] for row in site.fleet.do("machine.list")))
    assert site.fleet.do("machine.end-grace", machine=home) == {"machine": home}
    assert site.state(home) == "lost" and has_moved(site, "web", home, 1)


def test_without_a_grace_period_a_lease_still_lasts_its_ttl_and_its_fence_acts(site: HalfDeadSite) -> None:
    """The ledger would notice a second copy of the job."""
    assert site.fleet.do("cluster.stall-grace") == {"seconds": STALL_S_MAX}
    assert "between 0 and 300 s" in refusal(site, "cluster.stall-grace", grace_s=301)
    assert site.fleet.do("cluster.stall-grace", grace_s=0) == {"seconds": 0}
    site.fleet.do(
        "unit.submit", files=[{"name": "job.container", "content": SOLO.replace("Restart=always", "Type=oneshot")}]
    )
    site.do("unit.start", "job", no_block=True)
    site.until("job")
    home = home_of(site, "job")
    site.machine(home).pause(100)
    assert not site.world.run_until(lambda: key_of(ALIVE, home) not in site.live, LEASE_S - 0.55)
    site.wait(lambda: site.log() == ["+job", "-job", "+job"], 2)


def test_the_grace_period_can_be_longer_than_the_default(site: HalfDeadSite) -> None:
    site.start(web=WEB)
    site.fleet.do("cluster.stall-grace", grace_s=STALL_S_MAX + 10)
    home = home_of(site, "web")
    site.machine(home).pause(1000)
    assert not has_moved(site, "web", home, STALL_S_MAX + 10)
    assert has_moved(site, "web", home, LEASE_S + 1)


def test_status_does_not_call_the_units_of_a_stalled_machine_healthy(site: HalfDeadSite) -> None:
    text = WEB + "Application=shop\nUpdate=monitor 1s\n"
    site.fleet.do("app.deploy", name="shop", files=[{"name": "shop-web.container", "content": text}])
    site.wait(lambda: site.fleet.do("app.status", name="shop")["state"] == "running")
    home = home_of(site, "shop-web")

    def shown() -> list[object]:
        status, page = site.fleet.do("app.status", name="shop"), site.fleet.do("unit.page")
        (row,), (service,) = site.fleet.do("unit.list"), site.fleet.do("service.list")
        unit = [row["active"], row["stalled"], page["rows"][0]["state"], *page["counts"]]
        return [
            status["state"],
            status["healthy"],
            status["services"][0]["state"],
            *unit,
            service["endpoints"][0]["state"],
        ]

    def kept_counts() -> list[int]:
        return [row["healthy"] for row in site.fleet.do("app.list") + site.fleet.do("service.list", counts_only=True)]

    assert kept_counts() == [1, 1]
    healthy = ["running", 1, "running", "active", False, "active", "active", "healthy"]
    assert shown() == healthy
    site.machine(home).pause(10)
    site.world.run(LEASE_S)
    assert shown() == ["degraded", 0, "unknown", "unknown", True, "unknown", "unknown", "unknown"]
    assert kept_counts() == [0, 0]
    assert "is stalled, so its state there is unknown" in site.why("shop-web")
    site.wait(lambda: shown() == healthy)


@pytest.mark.parametrize("seed", few_of(range(1, 13), 1, found=[153]))
def test_a_service_that_is_down_runs_again_in_time(seed: int) -> None:
    half_dead.play(seed)


def test_the_simulator_notices_a_grace_period_that_outlasts_the_services(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Grace, "_report", lambda *_: None)
    with half_dead.running(1) as site, pytest.raises(FleetFailure, match="still down 15 s after"):
        site.endure(site.where("db"), "stuck", 20)


def test_the_simulator_notices_an_address_that_stays_on_a_stuck_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("actors.ingress.prober.probe_address", lambda record: None)
    with half_dead.running(1) as site:
        # The lease of a machine with one of these services would end early, and the address would move with it.
        while (holder := site.cloud.holder) in (site.where("db"), site.where("solo")):
            site.proxies[holder].has_exited = True
            site.wait(lambda: site.cloud.holder != holder)
        with pytest.raises(FleetFailure, match=r"visitors of .* fail at"):
            site.endure(holder, "stuck", 31)


def test_the_command_line_sets_and_ends_the_grace_period(site: HalfDeadSite) -> None:
    with in_front_of(site.fleet) as shell:
        assert "at most 30 s" in shell.ok("cluster", "stall-grace", "30s")
        assert "at most 30 s" in shell.ok("cluster", "stall-grace")
        assert "DURATION: " in shell.run("cluster", "stall-grace", "soon").output
        assert "between 0 and 300 s" in shell.run("cluster", "stall-grace", "infinity").output
        site.machine("m3").pause(100)
        site.wait(lambda: "host stalled" in shell.ok("machine", "list"))
        assert shell.ok("machine", "end-grace", "m3") == "m3: lost\n"


def test_a_stall_shows_in_the_metrics(site: HalfDeadSite) -> None:
    site.start(web=WEB)
    site.machine(home_of(site, "web")).pause(100)
    site.world.run(10)
    assert [one["value"] for one in site.fleet.do("host.gauges") if one["name"] == "argosy_machines_stalled"] == [1]
