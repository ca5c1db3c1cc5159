"""What operators are told of the storage, and of the applications that depend on it."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from argosy_core.rules.records import key_of
from argosy_core.rules.storage.status import STATUS, Health, StorageStatus
from argosy_core.rules.storage.volumes import USAGE, VolumeUsage
from kernel.sim import Faults, World

from ..apps.shop import Shop
from ..troubles.test_doctor import ids, report
from .test_releases import keeping
from .test_servers import Site
from .volume_site import DATA, VolumeSite, unit

HEALTHY = StorageStatus(Health.HEALTHY, "", 3, 100)


@pytest.fixture
def site() -> Iterator[VolumeSite]:
    with World(1, Faults()) as world:
        yield VolumeSite(world, is_enabled=False)


def troubles(site: VolumeSite) -> dict[str, str]:
    return {one["id"]: one["severity"] for one in site.fleet.do("troubles")["troubles"]}


def test_troubles_follow_the_status(site: VolumeSite) -> None:
    assert not troubles(site)
    site.enable()
    for status, expected in (
        (StorageStatus(), {"storage/writes": "critical"}),
        (StorageStatus(Health.DEGRADED), {"storage/copies": "warning"}),
        (StorageStatus(Health.BLOCKED, size=10, used=10), {"storage/writes": "critical", "storage/room": "warning"}),
        (HEALTHY, {}),
    ):
        site.store(STATUS, status)
        assert troubles(site) == expected and set(ids(report(site))) == {*expected, "storage/default"}


@pytest.mark.parametrize("kind", ["block", "shared"])
def test_a_volume_shows_its_kind_units_and_room(site: VolumeSite, kind: str) -> None:
    site.enable()
    site.run(db=unit(f"{kind} size=1G"))
    site.store(key_of(USAGE, site.record().name), VolumeUsage(1 << 30, 1000 << 20))
    [row] = site.fleet.do("volume.list")
    assert (row["kind"], row["units"], row["size"], row["used"]) == (kind, ["db.service"], 1 << 30, 1000 << 20)
    assert f"volume-full/{DATA}" in troubles(site)


def test_an_application_is_told_what_does_not_survive(site: VolumeSite, monkeypatch: pytest.MonkeyPatch) -> None:
    shop = Shop(site, monkeypatch)

    def verdict(**files: str) -> list[str]:
        if files:
            shop.release(files)
            assert not shop.ended()["reason"]
        survival = shop.status()["survival"]
        return [survival["answer"], *survival["reasons"]]

    assert verdict(old=keeping("old")) == ["no", "not replicated: /var/lib/old"]
    assert "not-replicated/shop" not in ids(report(site))
    site.enable()
    site.store(STATUS, HEALTHY)
    assert "not-replicated/shop" in ids(report(site))
    assert verdict(old=keeping("old", "local"))[0] == "no" and "not-replicated/shop" not in ids(report(site))
    assert verdict(db=keeping("data")) == ["yes"]
    site.store(STATUS, StorageStatus(Health.DEGRADED, "m3 is off"))
    assert verdict() == ["no", "the storage is not healthy: m3 is off"]


def test_only_the_leader_has_metrics_of_the_storage() -> None:
    with World(1, Faults()) as world:
        site = Site(world)

        def measured() -> list[tuple[str, tuple[str, ...], float]]:
            samples = [one for machine in site.fleet.machines for one in machine.host.system.metrics()]
            return [(one.name, one.labels, one.value) for one in samples if one.name.startswith("argosy_storage_")]

        assert not measured()
        site.ask("storage.enable")
        site.reach("healthy")
        assert measured().count(("argosy_storage_copies", (), 3)) == 1
        assert ("argosy_storage_state", ("healthy",), 1) in measured()


@pytest.mark.parametrize("kind", ["block", "shared"])
def test_an_application_survives_only_if_other_machines_can_take_it(monkeypatch: pytest.MonkeyPatch, kind: str) -> None:
    def reasons() -> str:
        survival = shop.status()["survival"]
        assert survival["answer"] == ("no" if survival["reasons"] else "yes")
        return "".join(survival["reasons"])

    with World(1, Faults()) as world:
        site = VolumeSite(world)
        shop = Shop(site, monkeypatch)
        site.store(STATUS, HEALTHY)
        shop.release({"db": keeping("data", kind) + "\n[X-Argosy]\nPort=sql:5432\n"})
        assert not shop.ended()["reason"]
        assert not reasons() and shop.status()["survival"]["is_capacity_checked"]
        first, second = (one.name for one in site.fleet.machines if one.name != site.where("shop-db"))
        site.fleet.do("machine.drain", machine=first)
        assert not reasons()
        site.run(rival="[X-Argosy]\nPort=sql:5432")
        assert f"without {site.where('shop-db')}, no machine can run shop-db.service" in reasons()
        site.do("unit.destroy", "rival")
        site.wait(lambda: not reasons())
        site.fleet.do("machine.drain", machine=second)
        assert "drained" in reasons()


def test_the_data_of_a_replicated_volume_is_not_said_to_be_on_one_machine(site: VolumeSite) -> None:
    site.enable()
    site.run(db=unit())
    (problem,) = (one for one in report(site).problems if one.id == f"no-backup/{DATA}")
    assert problem.reason.startswith("replication does not protect")


def test_a_stalled_voter_is_no_reserve(site: VolumeSite, monkeypatch: pytest.MonkeyPatch) -> None:
    shop = Shop(site, monkeypatch)
    site.enable()
    site.store(STATUS, HEALTHY)
    shop.release({"db": keeping("data")})
    assert not shop.ended()["reason"]
    busy = site.where("shop-db"), site.fleet.leader().name
    next(one for one in reversed(site.fleet.machines) if one.name not in busy).pause(12)
    site.world.run(8)
    [reason] = shop.status()["survival"]["reasons"]
    assert reason.startswith("the cluster would lose its quorum if a voter failed") and reason.endswith("is stalled")
    site.wait(lambda: shop.status()["survival"]["answer"] == "yes")
