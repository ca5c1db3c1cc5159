"""Backups of a unit with DynamicUser=, whose state directory the real systemd keeps below /var/lib/private."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path

import pytest

from ...waiting import wait_until
from ..booted import ROOT, Booted, missing
from ..cluster import STAYS, running

VOLUME, DATA = "/var/lib/shop", Path("/var/lib/private/shop")
UNIT = f"""[Service]
DynamicUser=yes
StateDirectory=shop
ExecStart=/bin/sh -c 'echo started >> /var/lib/shop/rows; exec sleep 9999'
[X-Argosy]
{STAYS}
"""


def wait_for_rows(count: int) -> None:
    wait_until(f"{count} starts", lambda: (DATA / "rows").read_text() == "started\n" * count)


@pytest.mark.in_booted_machine
def test_the_state_is_backed_up_and_restored(tmp_path: Path) -> None:
    """In place, and on a machine that has never had it; no other link is followed."""
    (tmp_path / "password").write_text("hunter2")
    (tmp_path / "cluster").mkdir()
    with running(tmp_path / "cluster", 1) as cluster:
        cluster.ok("secret", "set", "restic-password", "--file", str(tmp_path / "password"))
        cluster.submit("shop.service", UNIT)
        cluster.start("shop")
        wait_for_rows(1)
        cluster.ok("volume", "backup", VOLUME, str(tmp_path / "backups"))
        (DATA / "rows").write_text("damaged")
        cluster.ok("volume", "restore", VOLUME)
        wait_for_rows(2)

        cluster.ok("unit", "unload", "shop")
        Path(VOLUME).unlink()
        Path(VOLUME).symlink_to("/etc")
        assert cluster.argosy("unit", "restart", "backup-var-lib-shop").returncode == 1
        assert "/var/lib/shop: it leads to /etc: links are not followed" in cluster.log("backup-var-lib-shop.service")
        cluster.destroy("backup-var-lib-shop")
        cluster.ok("volume", "forget", VOLUME)
        Path(VOLUME).unlink()
        shutil.rmtree(DATA.parent)
        cluster.ok("volume", "restore", VOLUME, str(tmp_path / "backups"), "--machine", "m1")
        assert not Path(VOLUME).exists()
        cluster.start("shop")
        wait_for_rows(2)


@pytest.mark.skipif(bool(missing()), reason=missing())
@pytest.mark.skipif(shutil.which("restic") is None, reason="apt-get install restic")
def test_the_test_of_this_file_passes_where_systemd_runs_units(tmp_path: Path) -> None:
    (tmp_path / "shared").mkdir()
    booted = Booted(tmp_path, tmp_path / "shared")
    try:
        booted.start()
        words = ("-p", "no:cacheprovider", "--basetemp=/tmp/tests", "-m", "in_booted_machine")
        done = booted.run(sys.executable, "-m", "pytest", *words, str(Path(__file__).relative_to(ROOT)), timeout=600)
        assert done.returncode == 0, done.stdout + done.stderr
    finally:
        booted.end()
