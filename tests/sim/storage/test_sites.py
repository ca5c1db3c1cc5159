"""Storage in several sites: where its copies and monitors are, who may leave, and how far apart members may be."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from msgspec.structs import replace

from actors.replica.messages import Propose
from argosy_core.rules.storage import membership
from argosy_core.rules.storage.cluster import CLUSTER, Spread, StorageCluster
from argosy_core.rules.storage.daemons import Daemon
from argosy_core.rules.storage.losses import Outage, outage_without
from argosy_core.rules.storage.membership import GIB
from argosy_core.rules.storage.spread import REVERT
from argosy_core.rules.storage.status import STATUS, StorageStatus
from argosy_core.store import commands
from kernel.errors import ArgosyError
from kernel.sim import Faults, World

from ..retiring import operating, retire
from .test_servers import THREE, Site


class Sites(Site):
    """Each letter of the layout is the site of a machine."""

    def __init__(self, world: World, layout: str) -> None:
        self.sites = {f"m{number}": site for number, site in enumerate(layout, 1)}
        super().__init__(
            world, len(layout), **{name: {"metadata": {"site": site}} for name, site in self.sites.items()}
        )

    def stored(self, key: bytes) -> bytes:
        return self.fleet.leader().host.raft.view.store.live[key].value

    def record(self) -> StorageCluster:
        return StorageCluster.load(self.stored(CLUSTER))

    def outage(self, *lost: str) -> Outage | None:
        return outage_without(self.record(), StorageStatus.load(self.stored(STATUS)), lost, self.sites)

    def grow(self) -> None:
        """Begin with the first three machines, and add the fourth."""
        self.ask("storage.enable", machines=THREE)
        self.ask("storage.enable", machines=["m4"])
        self.reach("healthy")

    def await_monitors(self, *names: str) -> None:
        self.wait(lambda: self.ceph.running(Daemon.MONITOR) == set(names), 60)
        self.reach("healthy")


@pytest.fixture
def world() -> Iterator[World]:
    with World(1, Faults()) as world:
        yield world


def test_an_existing_storage_is_spread_only_by_the_command_and_then_keeps_three_sites(world: World) -> None:
    cluster = Sites(world, "aabc")
    cluster.ceph.used = 5 * GIB
    cluster.grow()
    assert cluster.outage("m1", "m2").fix == "argosy storage spread sites"
    with operating(cluster.fleet) as shell:
        assert "about 6G will move, and at most 8G" in shell.ok("storage", "spread", "sites", "--dry-run")
        assert "m1: no label" in shell.run("storage", "spread", "providers").stderr
        assert not cluster.record().is_spread

        assert "about 6G will move" in shell.run("storage", "spread", "sites").stderr
        assert cluster.outage("m1", "m2") is not None
        with pytest.raises(ArgosyError, match="m3.*the storage"):
            cluster.ask("lock.acquire", machine="m3")
        cluster.await_monitors("m1", "m3", "m4")
        assert cluster.outage("m1", "m2") is None
        assert "2 of the 3 copies" in cluster.outage("m2", "m3").reason

        assert REVERT in shell.run("storage", "disable", "--machine", "m4").stderr
        assert REVERT in shell.run("machine", "retire", "m4").stdout
        shell.ok(*REVERT.split()[1:])
        shell.ok("storage", "disable", "--machine", "m4")
        cluster.await_monitors(*THREE)


def test_a_new_storage_outlasts_a_site_and_ignores_later_labels(world: World) -> None:
    cluster = Sites(world, "aabbc")
    world.set_distance({"m1", "m2"}, {"m3", "m4"}, {"m5"}, round_trip_s=0.02)
    assert cluster.ask("storage.enable")["spread"] == "sites"
    cluster.await_monitors("m1", "m3", "m5")
    with operating(cluster.fleet) as shell:
        shell.ok("machine", "metadata", "m2", "site=c")
    cluster.machine("m1").crash()
    cluster.machine("m2").crash()
    world.run(20)
    assert cluster.reach("degraded")["copies"] == 2
    assert cluster.ceph.domains["s1"] == "a"
    with pytest.raises(ArgosyError, match="must not reboot"):
        cluster.ask("machine.drain", machine="m4", within=3.0)
    with pytest.raises(ArgosyError, match="all members must work"):
        cluster.ask("storage.spread", over="sites")


def test_a_lost_site_can_be_removed_and_is_replaced_in_another_only_after_the_rule_is_reverted(world: World) -> None:
    cluster = Sites(world, "abca")
    cluster.ask("storage.enable", machines=THREE)
    cluster.machine("m3").crash()
    world.run(20)
    cluster.ask("machine.remove", machine="m3")
    world.run(20)
    assert REVERT in cluster.reach("degraded")["reason"]
    assert cluster.record().member("m4") is None
    cluster.ask("storage.spread", over="machines")
    cluster.await_monitors("m1", "m2", "m4")


def test_a_monitor_stays_if_its_successor_fails(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(membership, "CREATE_S", 15.0)
    cluster = Sites(world, "aabc")
    cluster.grow()
    cluster.ceph.alter = lambda survey: replace(survey, quorum=tuple(name for name in survey.quorum if name != "s3"))
    cluster.ask("storage.spread", over="sites")
    cluster.wait(lambda: "m4" in cluster.ceph.running(Daemon.MONITOR))
    leader = cluster.fleet.leader()
    leader.crash()
    leader.start()
    cluster.await_monitors(*THREE)
    assert "on m4 did not serve" in cluster.ask("storage.status")["failure"]
    assert "2 of its 3 monitors" in cluster.outage("m1", "m2").reason

    cluster.ceph.alter = lambda survey: survey
    assert cluster.ask("storage.spread", over="sites")["moving_bytes_max"] == 0
    cluster.await_monitors("m1", "m3", "m4")


def test_sites_that_an_earlier_version_has_dropped_are_read_from_the_map(world: World) -> None:
    cluster = Sites(world, "abc")
    cluster.ask("storage.enable")
    known = cluster.record()
    dropped = replace(known, spread=None, members=tuple(replace(member, domain="") for member in known.members))
    written = cluster.fleet.leader().host.raft.ask(Propose(commands.put(CLUSTER, dropped.dump())), block=False)
    cluster.wait(lambda: written.done)
    cluster.wait(lambda: cluster.record() == known)
    assert cluster.ceph.spread is Spread.SITES


def test_distance_counts_between_members_and_can_be_accepted(world: World) -> None:
    cluster = Sites(world, "aaaa")
    far = cluster.fleet.leader().name
    near = sorted(set(cluster.sites) - {far})
    world.set_distance({far}, near, round_trip_s=0.03)
    assert cluster.ask("storage.enable", machines=near)["round_trip_s"] == 0
    with pytest.raises(ArgosyError, match=f"and {far} takes 30 ms.*60 ms longer.*--accept-distance"):
        cluster.ask("storage.enable", machines=[far])
    with operating(cluster.fleet) as shell:
        assert "60 ms longer" in shell.ok("storage", "enable", "--machine", far, "--accept-distance")
        assert "far apart" in shell.run("doctor").output
        retire(shell, far)
        assert "far apart" not in shell.run("doctor").output


def test_a_storage_is_not_spread_over_a_site_that_has_no_room_for_a_whole_copy(world: World) -> None:
    cluster = Sites(world, "aabc")
    cluster.ceph.used = 72 * GIB
    cluster.grow()
    with pytest.raises(ArgosyError, match="m3 would have to keep about 96G.*m4 would"):
        cluster.ask("storage.spread", over="sites")
    assert not cluster.record().is_spread


def test_a_member_does_not_retire_if_its_site_has_no_room_for_its_copies(world: World) -> None:
    cluster = Sites(world, "aabc")
    cluster.ceph.used = 72 * GIB
    cluster.ask("storage.enable")
    cluster.reach("healthy")
    with operating(cluster.fleet) as shell:
        assert "m1 would have to keep about 96G" in shell.run("machine", "retire", "m2", "--dry-run").stdout


@pytest.mark.parametrize("labels", [{"site": "a"}, {}], ids=["in a used site", "without a site"])
def test_the_advice_for_a_retirement_works_if_the_only_spare_adds_no_site(world: World, labels) -> None:
    machines = {"m1": {"site": "a"}, "m2": {"site": "b"}, "m3": {"site": "c"}, "m4": labels}
    cluster = Site(world, len(machines), **{name: {"metadata": own} for name, own in machines.items()})
    cluster.ask("storage.enable", machines=THREE)
    cluster.reach("healthy")
    with operating(cluster.fleet) as shell:
        lines = [line.split() for line in shell.run("machine", "retire", "m3").output.splitlines()]
        for words in (words for words in lines if words[:1] == ["argosy"]):
            shell.ok(*words[1:])
        world.run(30)
        retire(shell, "m3")
