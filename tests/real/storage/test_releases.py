"""The Ceph of Debian 12, 13 and testing, and the upgrades between them."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from argosy.drivers.ceph import releases
from argosy.drivers.ceph.servers import machine, manager
from argosy_core.rules.storage.server_keys import AES256K
from argosy_core.rules.storage.status import Health
from kernel.ports.replicated import StorageError, Stored

from .lab import GIB, Lab, ceph_of, laboratory

pytestmark = [pytest.mark.skipif(os.geteuid() != 0, reason="Ceph's servers need root")]


@pytest.fixture(autouse=True)
def downloaded() -> None:
    """A laboratory's network has no route to the packages."""
    for suite in ("trixie", "forky"):
        ceph_of(suite)


def assert_serves(lab: Lab, name: str) -> None:
    lab.await_clean()
    port = lab.port()
    port.create(Stored(name), 16 << 20)
    port.take_snapshot(Stored(name), "one")
    port.delete(Stored(name))


def test_a_storage_follows_two_upgrades_of_the_distribution(tmp_path: Path) -> None:
    def required() -> int:
        return releases.number_of(lab.read("osd dump")["require_osd_release"])

    with laboratory(tmp_path) as lab:
        lab.create()
        lab.await_clean()
        for suite in ("trixie", "forky"):
            before = required()
            for kind in ("osd", "mon"):
                lab.kill(kind, 0)
            lab.use(suite)
            for kind in ("mon", "osd"):
                lab.start(kind, 0)
            version = releases.installed()
            lab.until("the new OSD", lambda: f"version {releases.installed()}." in str(lab.read("osd metadata")))
            assert_serves(lab, suite)
            assert (required(), lab.survey().ceph) == (before, version), "a member may still roll back"
            lab.tend(is_settled=True)
            assert required() == version


def test_a_newer_metadata_server_is_the_last_resort(tmp_path: Path) -> None:
    """Ceph 20 has features that 18 lacks.  Without preferences, the monitors choose the standby that started last."""

    def servers() -> dict[str, dict]:
        lab.tend()
        dump = lab.read("fs dump")
        return {one["name"]: one for one in (*dump["standbys"], *dump["filesystems"][0]["mdsmap"]["info"].values())}

    def active() -> str:
        return lab.until("an active server", lambda: [n for n, s in servers().items() if s["state"] == "up:active"])[0]

    def start(number: int, suite: str) -> None:
        lab.use(suite)
        lab.start("mds", number)
        lab.until("the server", lambda: f"s{number}" in servers())

    def stop(number: int) -> None:
        lab.kill("mds", number)
        lab.until("its removal", lambda: machine.fail_metadata_server(lab.ceph, lab.cluster.members[number]) or True)

    with laboratory(tmp_path, (2 * GIB,) * 3) as lab:
        lab.use("trixie")
        lab.create()
        lab.await_clean()
        for number, suite in enumerate(("trixie", "trixie", "forky")):
            lab.files[number].create_metadata_server(lab.setup(number), lab.ceph)
            start(number, suite)
            assert active() == "s0"
        lab.until("the preference", lambda: servers()["s1"]["join_fscid"] >= 0)
        lab.until("a healthy storage", lambda: lab.status().survives_a_loss)
        assert active() == "s0"
        stop(0)
        assert active() == "s1"
        stop(1)
        assert active() == "s2"

        for number in (0, 1):
            start(number, "trixie")
        status = lab.until("all copies", lambda: (found := lab.status()).is_complete and found)
        assert (status.health, status.outdated, status.sole_server) == (Health.DEGRADED, ("m0", "m1"), "m2")

        stop(0)
        start(0, "forky")
        lab.until("a healthy storage", lambda: lab.status().survives_a_loss)
        stop(2)
        assert active() == "s0"


@pytest.mark.parametrize("seed", [f"{AES256K}seed", "seed"], ids=["aes256k", "aes"])
def test_a_new_storage_on_debian_testing_has_either_type_of_key(tmp_path: Path, seed: str) -> None:
    with laboratory(tmp_path, seed=seed) as lab:
        with pytest.MonkeyPatch.context() as lab._patch:
            lab.use("forky")
            assert releases.knows_aes256k()
            lab.create()
            assert_serves(lab, "new")
        if seed == "seed" or releases.knows_aes256k():
            assert_serves(lab, "old")
        else:
            assert "aes256k" in lab.port().missing()
            with pytest.raises(StorageError):
                lab.port().create(Stored("old"), 16 << 20)


@pytest.mark.parametrize("suite", ["trixie", "forky"])
def test_the_manager_of_a_later_ceph_runs_without_modules(tmp_path: Path, suite: str, monkeypatch) -> None:
    def deleted() -> list[object]:
        return lab.read("osd dump")["removed_snaps_queue"]

    with laboratory(tmp_path) as lab:
        lab.use(suite)
        lab.create()
        lab.await_clean()
        lab.python("pool.remove_self_managed_snap(pool.create_self_managed_snap())")
        assert deleted()
        monkeypatch.setattr(manager, "_CONFINED", ())  # the wrapper of the program has to mount
        monkeypatch.setattr("argosy.drivers.ceph.servers.housekeeping.DELETED_MAX", 0)
        lab.until("a map without the snapshot", lambda: lab.tend() and not deleted())
        lab.until("the end of the manager", lambda: not lab.read("mgr stat")["available"])
        assert len(lab.read("osd pool ls")) == 3 and not lab.tend().failure
