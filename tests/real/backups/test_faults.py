"""A backup hangs in its pause, and then it or its host process dies; with each kind of unit."""

from __future__ import annotations

import os
import shutil
import signal
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest

from argosy.drivers.machine.processes import has_ended, parent_of, start_time
from argosy_core.rules.backups.volume_backups import STAGING_PREFIX, unit_stem

from ...argosy.drivers.backup.writers import is_paused, needs_root
from ...waiting import wait_until
from .. import engine
from ..booted import ROOT, Booted, missing
from ..hosts import Hosts
from ..units.test_volumes import OWN_STATE
from .databases import POSTGRES, VOLUME, running_bank

pytestmark = [
    pytest.mark.timeout(600),
    needs_root,
    pytest.mark.skipif(shutil.which("restic") is None, reason="apt-get install restic"),
]
UNIT = """[Service]
StateDirectory=shop
ExecStart=/bin/sh -c 'while :; do echo >> /var/lib/shop/rows; sleep 0.01; done'
[X-Argosy]
LostAfter=1h
OnPartition={}
"""


def backup_that_pauses(pid: int) -> int:
    tracer = int(Path(f"/proc/{pid}/status").read_text().partition("TracerPid:")[2].split()[0])
    return parent_of(tracer) if tracer else 0


def hang_in_pause(hosts: Hosts, volume: str, pid: int) -> int:
    """Repeat a backup until it can be stopped while a process is paused; returns the backup's process."""

    def catch() -> int:
        if backup := backup_that_pauses(pid):
            os.kill(backup, signal.SIGSTOP)
            if is_paused(pid):
                return backup
            os.kill(backup, signal.SIGCONT)
        return 0

    with ThreadPoolExecutor(1) as threads:
        for _ in range(20):
            run = threads.submit(hosts.argosy, "--timeout", "30", "unit", "restart", unit_stem(volume))
            while not run.done():
                if backup := catch():
                    return backup
    pytest.fail("20 backups have not paused the unit")


def check_deaths(hosts: Hosts, volume: str, pid: int, beside: Path, *options: str) -> None:
    """The backup is killed, and the next one together with its host; ``beside``: where the copies are."""
    start = start_time(pid)
    hosts.ok("volume", "backup", volume, str(hosts.folder / "repository"), "--max-pause", "600")
    for with_host in (False, True):
        backup = hang_in_pause(hosts, volume, pid)
        assert list(beside.glob(f"{STAGING_PREFIX}*"))
        if with_host:
            hosts.kill(1)
        os.kill(backup, signal.SIGKILL)
        wait_until("the unit resumes", lambda: not is_paused(pid))
        if with_host:
            hosts.start(1, *options)
        wait_until("the copy is deleted", lambda: not list(beside.glob(f"{STAGING_PREFIX}*")))
    wait_until("the host", hosts.ready)
    assert not has_ended(pid, start) and all(row["safe"] for row in hosts.json("volume", "backups", volume))


def start(hosts: Hosts, on_partition: str) -> int:
    path = hosts.folder / f"{on_partition}.service"
    path.write_text(UNIT.format(on_partition))
    hosts.ok("unit", "submit", str(path))
    hosts.ok("unit", "start", path.name)
    return int(hosts.units()[path.name]["pid_or_container"])


def check_processes(hosts: Hosts, states: Path, *options: str) -> None:
    """In the end the host dies alone: the fence ends the hung backup, and the paused unit that needs a lease."""
    hosts.found(1, 0, *options)
    (hosts.folder / "password").write_text("hunter2")
    hosts.ok("secret", "set", "restic-password", "--file", str(hosts.folder / "password"))
    kept = start(hosts, "keep")
    check_deaths(hosts, "/var/lib/shop", kept, states, *options)
    fenced = start(hosts, "stop")
    began = start_time(fenced)
    hang_in_pause(hosts, "/var/lib/shop", kept)
    hosts.kill(1)
    wait_until("the fence", lambda: has_ended(fenced, began))
    size = (states / "shop/rows").stat().st_size
    wait_until("more rows", lambda: (states / "shop/rows").stat().st_size > size)


def test_processes_resume(tmp_path: Path) -> None:
    before = ("env", f"STATES={tmp_path / 'states'}", "unshare", "--mount", "sh", "-c", OWN_STATE, "sh")
    with Hosts.at_free_ports(tmp_path, 3, *before) as hosts:
        check_processes(hosts, tmp_path / "states/h1")


@pytest.mark.skipif(bool(engine.missing()), reason=engine.missing())
def test_a_container_resumes_and_is_not_killed_for_the_health_checks_that_it_missed(tmp_path: Path) -> None:
    health = "HealthCmd=pg_isready -t 0\nHealthInterval=1s\nHealthTimeout=8s\nHealthRetries=1\nHealthStartPeriod=5m"
    with running_bank(tmp_path, POSTGRES, 1, f"{health}\nHealthOnFailure=kill") as bank:
        with closing(bank.engine.client()) as client:
            [container] = client.containers()
            pid = client.inspect_container(container)["State"]["Pid"]
        check_deaths(bank.hosts, VOLUME, pid, bank.data.parent, "--engine", bank.engine.url)
        bank.start_load()


@pytest.mark.in_booted_machine
def test_services_of_systemd_resume(tmp_path: Path) -> None:
    with Hosts.at_free_ports(tmp_path, 3) as hosts:
        check_processes(hosts, Path("/var/lib"), "--supervisor", "systemd")


@pytest.mark.skipif(bool(missing()), reason=missing())
def test_the_test_for_systemd_passes_in_a_booted_machine(tmp_path: Path) -> None:
    (tmp_path / "shared").mkdir()
    booted = Booted(tmp_path, tmp_path / "shared")
    try:
        booted.start()
        words = ("-p", "no:cacheprovider", "--basetemp=/tmp/tests", "-m", "in_booted_machine")
        done = booted.run(sys.executable, "-m", "pytest", *words, str(Path(__file__).relative_to(ROOT)), timeout=600)
        assert done.returncode == 0, done.stdout + done.stderr
    finally:
        booted.end()
