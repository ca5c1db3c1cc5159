"""Which units with volumes outlast their machine's lease, and for how long."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from msgspec.structs import replace

from actors.replica.messages import TransferLeadership
from actors.stored_units import new_record
from argosy.drivers.storage_watch import CUT_OFF_S_MAX
from argosy_core.rules.cluster.leases import LEASE_S
from argosy_core.rules.ingress.records import RouteRecord
from argosy_core.rules.ingress.table import RouteTable
from argosy_core.rules.records import (
    ALIVE,
    ENDPOINTS,
    PLACES,
    UNITS,
    Desired,
    EndpointRecord,
    PlaceRecord,
    UnitRecord,
    key_of,
)
from argosy_core.rules.unitfile import readings
from argosy_core.rules.unitfile.dialect import unmarked
from kernel.sim import Faults, World

from .volume_site import VolumeSite

CONTAINER = "[Container]\nImage=db:1\nVolume=data:/data\n{container}\n[X-Argosy]\n{more}\n"
BLOCK = "VolumeStorage=data block\n"
SHARED = "VolumeStorage=certs shared\n"
KEEP = "OnPartition=keep\n"
NFS = "Volume=far.volume:/far\n[Volume far.volume]\nDevice=:/export\nType=nfs"


def text(more: str = "", container: str = "") -> str:
    return CONTAINER.format(more=more, container=container)


class Site(VolumeSite):
    def __init__(self, world: World, before: Any = None) -> None:
        def prepare(fleet: Any) -> None:
            fleet.has_engines = True
            if before is not None:
                before(fleet)

        super().__init__(world, before=prepare)

    def files(self, content: str) -> list[dict[str, str]]:
        return [{"name": "db.container", "content": content}]

    def deploy(self, content: str) -> str:
        """Returns the unit's machine."""
        self.fleet.do("unit.submit", files=self.files(content), replace=True)
        self.do("unit.start", "db")
        return self.where("db")

    def store_as_before(self, content: str) -> str:
        """As 0.4.0 stores a file."""
        self.deploy(content)
        stored = UnitRecord.load(self.live[key_of(UNITS, "db.service")].value).content
        earlier = new_record(readings.to_store("db.service", unmarked(stored)))
        self.store(key_of(UNITS, "db.service"), replace(earlier, desired=Desired.LAUNCHED))
        self.world.run(5)
        return self.where("db")

    def placement(self) -> PlaceRecord:
        return PlaceRecord.load(self.live[key_of(PLACES, self.where("db"), "db.service")].value)

    def lose_quorum(self, seconds: float) -> None:
        """The host processes of the two other machines are paused."""
        for machine in self.fleet.machines:
            if machine.name != self.where("db"):
                machine.pause(seconds)
        self.world.run(seconds)

    def refuses(self, machine: str) -> bool:
        return bool(self.machine(machine).place.shims["db.service"].verdict.refuses)

    def cut_off(self, machine: str) -> None:
        self.world.partition({machine})
        self.storage.cut_off.add(machine)


@pytest.fixture
def world() -> Iterator[World]:
    with World(1, Faults()) as world:
        yield world


@pytest.fixture
def site(world: World) -> Site:
    return Site(world)


@pytest.mark.parametrize("more", ["", KEEP, BLOCK + KEEP], ids=["local", "local, keep", "block, keep"])
def test_a_database_keeps_running_without_a_quorum(site: Site, more: str) -> None:
    home = site.deploy(text(more))
    site.lose_quorum(3 * LEASE_S)
    assert not site.refuses(home)
    site.world.run(2 * LEASE_S)
    assert site.log() == ["+db"]


def test_a_shared_volume_that_a_database_only_reads_does_not_stop_it(site: Site) -> None:
    home = site.deploy(text(BLOCK + SHARED + KEEP, "Volume=certs:/certs:ro"))
    site.lose_quorum(3 * LEASE_S)
    assert not site.refuses(home) and site.log() == ["+db"]
    site.world.run(2 * LEASE_S)
    site.cut_off(home)
    site.world.run(LEASE_S - 0.5)
    assert site.refuses(home)


@pytest.mark.parametrize(
    "content",
    [
        text("OnPartition=stop"),
        text(BLOCK),
        text("VolumeStorage=data shared\n" + KEEP),
        text(BLOCK + SHARED + KEEP, "Volume=certs:/certs"),
        text(container=NFS),
        text(BLOCK + KEEP, NFS),
        text("SharedVolumes=other", "Volume=other:/other"),
    ],
    ids=["explicit", "block by default", "shared", "block and shared", "NFS", "block and NFS", "SharedVolumes="],
)
def test_units_that_need_exclusivity_keep_it(site: Site, content: str) -> None:
    site.deploy(content)
    site.lose_quorum(LEASE_S - 0.3)
    assert not site.running()


@pytest.mark.parametrize(("more", "is_kept"), [(KEEP, True), (BLOCK + KEEP, False)], ids=["local", "block"])
def test_the_ingress_keeps_no_instance_that_is_about_to_lose_its_volume(site: Site, more: str, is_kept: bool) -> None:
    site.deploy(text(more + "Port=http\nRoute=db.test"))
    site.world.run(1)
    (endpoint,) = (EndpointRecord.load(item.value) for key, item in site.live.items() if key.startswith(ENDPOINTS))
    table = RouteTable("other", "192.0.2.1")
    table.set_route("db.test", RouteRecord(endpoint.service))
    assert table.remember(endpoint) == is_kept


def test_a_paused_host_keeps_its_replicated_database(site: Site) -> None:
    home = site.deploy(text(BLOCK + KEEP))
    site.machine(home).pause(15)
    site.world.run(20)
    assert site.log() == ["+db"] and site.writers("data") == [home]


def test_a_database_that_is_cut_off_refuses_traffic_and_ends_when_it_learns_of_its_successor(site: Site) -> None:
    home = site.deploy(text(BLOCK + KEEP))
    site.cut_off(home)
    site.world.run(LEASE_S - 0.5)
    assert site.refuses(home)
    site.wait(lambda: site.log() == ["+db", "+db"], 10)
    site.world.heal()
    site.storage.cut_off.clear()

    def stays_refused() -> None:
        assert home not in site.fleet.books.running["db.service"] or site.refuses(home), "not even with a new lease"

    site.wait(lambda: site.log() == ["+db", "+db", "-db"], 10, stays_refused)
    assert site.writers("data") == [site.where("db")] != [home]


@pytest.mark.parametrize(("more", "is_early"), [(KEEP, True), ("", False)], ids=["follows its storage", "exclusive"])
def test_only_an_exclusive_database_lets_an_election_prolong_its_lease(site: Site, more: str, is_early: bool) -> None:
    home = site.deploy(text(BLOCK + more))
    if site.fleet.leader().name != home:
        site.fleet.leader().host.raft.tell(TransferLeadership(home))
    site.world.run(2)
    assert site.fleet.leader().name == home
    other = next(one for one in site.fleet.machines if one.name != home)
    site.cut_off(home)
    site.world.run(LEASE_S + 0.4)
    assert (key_of(ALIVE, home) not in other.host.raft.view.store.live) == is_early
    assert site.refuses(home) if is_early else not site.running()


def test_a_database_serves_again_after_all_machines_were_cut_off(site: Site) -> None:
    home = site.deploy(text(BLOCK + KEEP))
    site.world.partition({"m1"}, {"m2"})
    site.storage.is_down = True
    site.world.run(10)
    assert site.refuses(home)
    site.world.heal()
    site.storage.is_down = False
    site.world.run(2 * LEASE_S)
    assert not site.refuses(home) and site.log() == ["+db"]


def test_a_database_without_host_and_storage_ends_after_a_minute(site: Site) -> None:
    home = site.deploy(text(BLOCK + KEEP))
    site.machine(home).crash(power=False)
    site.cut_off(home)
    site.world.run(CUT_OFF_S_MAX)
    assert home in site.fleet.books.running["db.service"]
    site.wait(lambda: home not in site.fleet.books.running["db.service"], LEASE_S)


@pytest.mark.parametrize(("more", "named"), [("", "volumes are local"), (BLOCK + KEEP, "replicated block volumes")])
def test_a_unit_of_the_previous_version_changes_only_with_its_next_deployment(
    site: Site, more: str, named: str
) -> None:
    site.store_as_before(text(more))
    assert (site.placement().on_partition, site.placement().follows_storage) == (None, False)
    (row,) = site.fleet.do("unit.plan", files=site.files(text(more)))["rows"]
    assert row["change"] == "update" and named in row["diff"][0]
    site.deploy(text(more))
    site.wait(
        lambda: site.where("db") and (site.placement().on_partition == "keep" or site.placement().follows_storage)
    )
    (row,) = site.fleet.do("unit.plan", files=site.files(text(more)))["rows"]
    assert row["change"] == "none"


def test_a_unit_of_the_previous_version_is_not_restarted_for_nothing(site: Site) -> None:
    """With local volumes, ``keep`` has always worked."""
    site.store_as_before(text(KEEP))
    (row,) = site.fleet.do("unit.plan", files=site.files(text(KEEP)))["rows"]
    assert row["change"] == "none"
