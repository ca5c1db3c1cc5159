"""Two applications and two clusters that share a repository and an image, and volumes that disappear."""

from __future__ import annotations

import os
import struct
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy.drivers.volumes.attributes import attributes_of

from ....waiting import wait_until
from ...network.site import Site, missing
from .. import stock_images
from ..project import RELEASE_S, Project
from ..stock_images import REDIS
from .backups import problems, site_with

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

#: user::rwx, user:33:rwx, group::r-x, mask::rwx, other::---, as the kernel stores it.
ACL = struct.pack("<I" + "HHi" * 5, 2, 1, 7, -1, 2, 7, 33, 4, 5, -1, 16, 7, -1, 32, 0, -1)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with site_with(tmp_path_factory.mktemp("production"), agents=0) as made:
        made.client.start_engine()
        stock_images.load(made.client.engine(), REDIS)
        yield made


@pytest.fixture(scope="module")
def repository(site: Site) -> str:
    return str(site.folder / "repository")


@pytest.fixture(scope="module")
def keep(site: Site, repository: str) -> Project:
    """It has one backup, which was made after another application had pushed its image."""
    keep = Project(site, "keep")
    keep.deploy()
    Project(site, "keep", "jobs").deploy(DUMP="while echo working; do sleep 1; done")
    keep.read("app", "echo production > /data/rows; truncate -s 400M /data/index")
    for name in ("system.posix_acl_access", "system.posix_acl_default"):
        os.setxattr(folder(site), name, ACL)
    os.setxattr(folder(site), "user.root", b"r")
    keep.run(0, "backup", repository, "--keep-monthly", "12")
    return keep


def folder(site: Site) -> Path:
    """The volume's directory on h1."""
    path = site[1].ok("docker", "volume", "inspect", "--format={{.Mountpoint}}", "keep.data").strip()
    return Path(f"/proc/{site.pid(1)}/root{path}")


def is_dumping(site: Site) -> bool:
    return not site[1].run("pgrep", "--full", "echo [w]orking").returncode


def backup_problems(site: Site) -> list[str]:
    return [one["summary"] for key, one in problems(site).items() if key.startswith("backup-failed/")]


def test_a_staging_cluster_restores_without_trust_and_deletes_only_its_own_backups(site, keep, repository, tmp_path):
    with site_with(tmp_path, agents=0) as staging:
        copy = Project(staging, "keep")
        [production] = site.json("app", "backups", "keep")
        assert f"made by another cluster ({production['cluster'][:8]})" in copy.run(0, "restore", repository)
        assert attributes_of(str(folder(staging))) == attributes_of(str(folder(site))) != {}
        assert folder(staging).stat().st_mode == folder(site).stat().st_mode
        assert (folder(staging) / "index").stat().st_blocks == 0
        copy.read("app", "echo staging > /data/rows; rm /data/index")
        copy.run(0, "backup", repository, "--keep", "1")
        copy.run(0, "backup")
        assert [row["own"] for row in site.json("app", "backups", "keep")] == [True, False]
    keep.read("app", "rm /data/index")
    assert "made by this cluster" in keep.run(0, "restore")
    assert keep.read("app", "cat /data/rows; rm /data/index") == "production"
    keep.run(0, "backup", "--keep", "1", "--keep-monthly", "0", "--take-over")
    assert [row["own"] for row in site.json("app", "backups", "keep")] == [True]


def test_an_endless_dump_is_listed_holds_nothing_up_and_ends_at_its_limit(site, keep, repository):
    site.ok("app", "backup", "jobs", repository, "--every", "2099-01-01", "--no-block")
    wait_until("its lock", lambda: is_dumping(site) and os.listdir(f"{repository}/locks"))
    operations = site.json("cluster", "operations")["operations"]
    assert [(row["kind"], row["subject"]) for row in operations] == [("backup", "jobs")]
    keep.run(0, "backup")
    assert "waiting for a lock" not in site.ok("unit", "logs", "backup.keep")
    failed = site.argosy(f"--timeout={RELEASE_S}", "app", "backup", "jobs", "--dump-timeout", "2s")
    assert failed.returncode == 1 and "--dump-timeout raises the limit" in failed.stderr
    wait_until("the end of the dump command", lambda: not is_dumping(site))
    assert "backup.jobs.service makes no more backups" in site.ok("app", "remove", "jobs", "--volumes")
    assert not [row for row in site.json("unit", "files") if "jobs" in row["unit"]]
    assert os.listdir(f"{repository}/locks") == []


def test_damage_is_reported_and_the_backup_is_whole(site, keep, repository):
    keep.read("app", "head -c 3000000 /dev/urandom > /data/noise")
    keep.run(0, "backup", "--keep", "30")
    for pack in sorted(Path(repository).glob("data/*/*"), key=lambda path: path.stat().st_size)[-2:]:  # the image, too
        pack.chmod(0o600)
        with pack.open("r+b") as file:
            file.write(b"damage")
    assert "the repository is damaged" in keep.run(0, "backup")
    assert backup_problems(site) == ["the repository of the application keep was damaged, and has been repaired"]
    assert site.json("app", "backups", "keep")[-1]["safe"]
    keep.run(0, "restore")
    assert "checked all of the repository" in keep.run(0, "backup")
    assert backup_problems(site) == []


def test_a_restore_in_place_prints_its_way_back(site, keep):
    keep.read("app", "echo mistake > /data/rows")
    said = keep.run(0, "restore", "--in-place")
    assert keep.read("app", "cat /data/rows") == "production"
    command = said.partition("backed up, and 'argosy ")[2].partition("'")[0]
    site.ok(f"--timeout={RELEASE_S}", *command.split())
    assert keep.read("app", "cat /data/rows") == "mistake"
    keep.run(0, "restore", "--in-place", "--no-keep")
    assert keep.read("app", "cat /data/rows") == "production"


def test_a_power_cut_repeats_no_backup_and_no_restore(site, keep):
    before = site.json("app", "backups", "keep")
    site.cut_power(1)
    site.power_on(1)
    wait_until("the host", lambda: not site.argosy("app", "status", "keep").returncode, look_s=1)
    wait_until("the application", lambda: keep.status()["state"] == "running", RELEASE_S, look_s=1)
    assert site.json("cluster", "operations")["total"] == 0
    assert site.json("app", "backups", "keep") == before
    assert not [key for key in problems(site) if "restore" in key]


def test_a_service_starts_right_after_its_network_was_pruned(site, keep):
    site.argosy("app", "stop", "jobs")  # Unless an earlier test has removed it, it keeps the network in use.
    for _ in range(3):  # In a single round, the periodic repair may come before the start.
        keep.run(0, "stop")
        wait_until("the loss", lambda: "argosy" in site[1].ok("docker", "network", "prune", "--force"))
        keep.run(0, "start")
        assert keep.read("app", "cat /data/rows") == "production"


def test_a_stopped_service_keeps_its_volume_and_never_starts_on_an_empty_one(site, keep):
    def state() -> str:
        return next(row["state"] for row in site.json("volume", "list") if row["volume"] == "keep.data")

    def lose_volume() -> None:
        keep.run(0, "stop")
        wait_until("the loss", lambda: "keep.data" in site[1].ok("docker", "system", "prune", "--force", "--volumes"))
        site.ok("app", "start", "keep", "--no-block")
        wait_until("the reason", lambda: "keep.data has disappeared" in keep.run(0, "status"))
        wait_until("its state", lambda: state() == "missing")
        assert keep.containers() == {}

    keep.run(0, "stop")
    wait_until("its container has stopped", lambda: keep.containers() == {})
    site[1].ok("docker", "volume", "prune", "--force")
    keep.run(0, "start")
    assert keep.read("app", "cat /data/rows") == "production"

    lose_volume()
    [problem] = [one for key, one in problems(site).items() if "volume-missing" in key]
    assert problem["fix"] == "argosy volume restore keep.data"
    site.ok(f"--timeout={RELEASE_S}", "volume", "restore", "keep.data")
    assert keep.read("app", "cat /data/rows") == "production"

    lose_volume()
    site.ok("volume", "forget", "keep.data")
    assert keep.read("app", "ls -A /data") == ""
    wait_until("no problem", lambda: not [key for key in problems(site) if "volume-missing" in key])
    keep.run(0, "remove")
    assert site[1].ok("docker", "ps", "-aq", "--filter=label=argosy.anchor.unit=keep-app.service") == ""
