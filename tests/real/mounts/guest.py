"""Tests that need a kernel of their own; test_kernel.py runs them in User-Mode Linux."""

from __future__ import annotations

import os
import signal
import sqlite3
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from argosy.drivers.ceph.clients.mount_table import mount_at
from argosy.drivers.ceph.clients.volumes import CephVolumes
from argosy.drivers.ceph.servers.memory import LockedCode
from argosy.drivers.machine import linux
from kernel.ports.replicated import Stored

from ...waiting import wait_until
from ..standalone_ceph import StandaloneCeph
from .databases import COMMITS, CONTROL, DEFAULT, MIB, POSTGRES, SQLITE, UPLOADS, mounted, postgres
from .user_mode import CUT_POWER

#: What the units of a machine of 2 GB may use, and more for the engine and the system.
TAKEN_MIB = 1024 + 300
#: A unit without a limit.  It fills a file in memory, since User-Mode Linux cannot map so much into one process.
LEAK = """import ctypes, itertools, os
file = ctypes.CDLL(None).memfd_create(b"leak", 0)
for at in itertools.count(0, 1 << 20):
    os.posix_fallocate(file, at, 1 << 20)
"""


@pytest.fixture(scope="module")
def port(ceph: StandaloneCeph) -> Iterator[CephVolumes]:
    assert "User Mode Linux" in Path("/proc/cpuinfo").read_text(), "these tests would harm any other machine"
    with closing(CephVolumes(Path("/run/mounts"))) as volumes:
        volumes.configure(ceph.connection)
        yield volumes


def test_volumes_grow_while_they_are_used(port, volume) -> None:
    path = mounted(port, volume, sync=False, size=16 * MIB)
    with (path / "file").open("wb") as file:
        port.grow(volume, 128 * MIB)
        port.grow(volume, 64 * MIB)
        wait_until("it has grown", lambda: port.usage(volume).size > 110 * MIB)
        file.write(bytes(20 * MIB))
    port.detach(volume)
    port.grow(volume, 256 * MIB)
    assert (mounted(port, volume, sync=False) / "file").stat().st_size == 20 * MIB
    assert port.usage(volume).size > 220 * MIB
    port.detach(volume)


def is_stored(port: CephVolumes, volume: Stored, file: str) -> bool:
    """Whether a file would survive a power cut: a snapshot without a flush has nothing from the page cache."""
    snapshot = volume._replace(snapshot=f"at-{time.monotonic_ns()}")
    port.take_snapshot(volume, snapshot.snapshot)
    port.attach(snapshot)
    try:
        return Path(port.mount(snapshot), file).read_bytes() == Path(port.path(volume), file).read_bytes()
    finally:
        port.detach(snapshot)


def test_before_the_power_cut(port) -> None:
    uploads, inserts = mounted(port, UPLOADS, sync=True), "insert into t values (1);\n" * COMMITS
    assert "wsync" in mount_at(uploads.parent).options
    files = [sqlite3.connect(mounted(port, one, sync=one != DEFAULT) / "db") for one in (SQLITE, CONTROL, DEFAULT)]
    port.relax(CONTROL)
    for file in files:
        file.executescript("pragma journal_mode=wal; pragma synchronous=normal; create table t(n)")
    with postgres(port) as run:
        assert mount_at(Path(port.path(POSTGRES)).parent).source.startswith("/dev/rbd")
        run("pg_ctl", "start", "--log=log", "--options=-k ''")
        print(*(f"client={one.client}" for one in port.attachments()))
        os.sync()
        Path("/proc/sys/vm/dirty_writeback_centisecs").write_text("0")
        run("psql", "--set=ON_ERROR_STOP=1", stdin=f"create table t(n int);\n{inserts}")
        for number in range(COMMITS):
            (uploads / "part").write_text(str(number))
            (uploads / "part").rename(uploads / str(number))
        for file in files:
            file.executescript(inserts)
        wait_until("Argosy's writeback", lambda: is_stored(port, DEFAULT, "db-wal"))
        files[-1].executescript(inserts)
        print(CUT_POWER)
        signal.pause()


def test_writes_finish_while_a_unit_without_a_limit_takes_all_memory(port, ceph) -> None:
    """To free memory the kernel must write to an OSD that itself needs memory."""
    volumes, code, source = (Stored("bulk"), Stored("bulk-files", "shared")), LockedCode(), Path("/mnt/source")
    paths = [mounted(port, one, sync=False) for one in volumes]
    source.write_bytes(os.urandom(MIB) * 64)
    for daemon in ("mon", "osd", "mds"):
        code.lock(f"ceph-{daemon}")
    copy = ["dd", f"if={source}", "bs=1M", "conv=fsync", "status=none"]
    with open(linux.memfd_create("taken"), "wb") as taken:
        os.posix_fallocate(taken.fileno(), 0, TAKEN_MIB * MIB)
        began, faults = time.monotonic(), ceph.major_faults()
        writers = [subprocess.Popen([*copy, f"of={path}/file"]) for path in paths]
        for _ in range(3):
            assert subprocess.call(["choom", "-n", "1000", "--", sys.executable, "-ISc", LEAK]) == -signal.SIGKILL
        assert [writer.wait() for writer in writers] == [0, 0]
    faults = ceph.major_faults() - faults
    print(f"written in {time.monotonic() - began:.0f} s, with {faults} major faults of the daemons")
    assert ceph.exited() == []
    assert faults < 50, "their code was evicted"
    for one in volumes:
        port.detach(one)
        subprocess.run(["cmp", source, mounted(port, one, sync=False) / "file"], check=True)
