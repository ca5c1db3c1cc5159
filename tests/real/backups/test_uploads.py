"""An application's backups of uploads that are not copied, in a Docker volume and in a service under systemd."""

from __future__ import annotations

import os
import shutil
import sys
import time
from pathlib import Path

import pytest

from argosy.drivers.volumes.listing import WRITE_S

from ...waiting import wait_until
from ..apps import stock_images
from ..apps.data.backups import problems, site_with
from ..apps.project import Project
from ..apps.stock_images import REDIS
from ..booted import ROOT, Booted
from ..booted import missing as missing_for_systemd
from ..hosts import Hosts
from ..network.site import missing

pytestmark = [
    pytest.mark.timeout(900),
    pytest.mark.skipif(shutil.which("restic") is None, reason="apt-get install restic"),
]
#: Deletes a session whenever restic begins to read the volume.
RESTIC = """#!/bin/sh
case "$*" in *argosy-read=*) rm -f "$(ls -d {sessions}/* | head -1)" ;; esac
exec /usr/bin/restic "$@"
"""
UNIT = "[Service]\nStateDirectory=shop\nExecStart=/bin/sleep 99999\n[X-Argosy]\nLostAfter=1h\nOnPartition=keep\n"


def await_age(path: Path) -> None:
    wait_until("the uploads are no longer new", lambda: time.time() - path.stat().st_ctime > WRITE_S)


@pytest.mark.skipif(bool(missing()), reason=missing())
def test_an_application_is_restored_from_a_backup_that_was_repeated(tmp_path: Path) -> None:
    with site_with(tmp_path, agents=0) as site:
        site.client.start_engine()
        stock_images.load(site.client.engine(), REDIS)
        keep = Project(site, "keep")
        keep.deploy()
        keep.read("app", "cd /data; head -c 4000000 /dev/urandom > photo; ln photo same; mkdir -p sessions")
        keep.read("app", "for name in 1 2 3 4; do echo visitor > /data/sessions/$name; done")
        inside = site[1].ok("docker", "volume", "inspect", "--format={{.Mountpoint}}", "keep.data").strip()
        volume = Path(f"/proc/{site.pid(1)}/root{inside}")
        photo = (volume / "photo").read_bytes()
        wrapper = site.folder / "restic"
        wrapper.write_text(RESTIC.format(sessions=f"{inside}/sessions"))
        wrapper.chmod(0o755)
        site[1].ok("mount", "-n", "--bind", str(wrapper), "/usr/local/sbin/restic")
        await_age(volume / "sessions/4")
        keep.run(0, "backup", str(site.folder / "repository"))
        assert sorted(os.listdir(volume / "sessions")) == ["3", "4"]
        assert [row["safe"] for row in site.json("app", "backups", "keep")] == [True]
        assert not [key for key in problems(site) if key.startswith("backup-failed/")]
        keep.read("app", "echo mistake > /data/photo")
        keep.run(0, "restore")
        assert sorted(os.listdir(volume / "sessions")) == ["2", "3", "4"]
        assert (volume / "photo").read_bytes() == photo and (volume / "same").samefile(volume / "photo")


@pytest.mark.in_booted_machine
def test_a_backup_under_systemd_borrows_files(tmp_path: Path) -> None:
    with Hosts.at_free_ports(tmp_path, 3) as hosts:
        hosts.found(1, 0, "--supervisor", "systemd")
        (tmp_path / "password").write_text("hunter2")
        hosts.ok("secret", "set", "restic-password", "--file", str(tmp_path / "password"))
        (tmp_path / "shop.service").write_text(UNIT)
        hosts.ok("unit", "submit", str(tmp_path / "shop.service"))
        hosts.ok("unit", "start", "shop")
        photo = Path("/var/lib/shop/photo")
        content = os.urandom(4_000_000)
        photo.write_bytes(content)
        await_age(photo)
        hosts.ok("volume", "backup", "/var/lib/shop", str(tmp_path / "repository"))
        assert "1 unchanged files needed no copy" in hosts.ok("unit", "logs", "backup-var-lib-shop")
        assert [row["safe"] for row in hosts.json("volume", "backups", "/var/lib/shop")] == [True]
        photo.write_text("mistake")
        hosts.ok("volume", "restore", "/var/lib/shop")
        assert photo.read_bytes() == content


@pytest.mark.skipif(bool(missing_for_systemd()), reason=missing_for_systemd())
def test_the_test_for_systemd_passes_in_a_booted_machine(tmp_path: Path) -> None:
    disk = tmp_path / "shared"  # The machine's own directories are in memory, where nothing is borrowed.
    disk.mkdir()
    booted = Booted(tmp_path, disk)
    try:
        booted.start()
        assert booted.run("mount", "--bind", str(disk), "/var/lib").returncode == 0
        words = ("-p", "no:cacheprovider", "--basetemp=/tmp/tests", "-m", "in_booted_machine")
        done = booted.run(sys.executable, "-m", "pytest", *words, str(Path(__file__).relative_to(ROOT)), timeout=800)
        assert done.returncode == 0, done.stdout + done.stderr
    finally:
        booted.end()
