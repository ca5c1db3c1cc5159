"""Tests that need a kernel of their own; test_kernel.py runs them in User-Mode Linux, with Ceph on the same machine."""

from __future__ import annotations

import os
import shutil
import signal
import sqlite3
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from kernel.replicated import Stored
from runners.ceph.clients.mount_table import mount_at
from runners.ceph.clients.volumes import CephVolumes

from ...waiting import wait_until
from ..standalone_ceph import StandaloneCeph
from .user_mode import CUT_POWER

MIB, COMMITS = 1 << 20, 50
DISK = Path("/mnt")
CLIENTS = DISK / "clients"
POSTGRES, SQLITE, CONTROL, UPLOADS = Stored("pg"), Stored("sqlite"), Stored("control"), Stored("uploads", "shared")
#: What the units of a machine of 2 GB may use, and more for the engine and the system.
TAKEN_MIB = 1024 + 300


@pytest.fixture(scope="module")
def ceph() -> Iterator[StandaloneCeph]:
    assert "User Mode Linux" in Path("/proc/cpuinfo").read_text(), "these tests would harm any other machine"
    cluster = StandaloneCeph(DISK / "ceph", before=("choom", "-n", "-900", "--"))  # as in their units
    cluster.start(lost_clients=CLIENTS.read_text().split() if CLIENTS.exists() else ())
    yield cluster
    cluster.stop()


@pytest.fixture(scope="module")
def port(ceph: StandaloneCeph) -> Iterator[CephVolumes]:
    with closing(CephVolumes(Path("/run/mounts"))) as volumes:
        volumes.configure(ceph.connection)
        yield volumes


def mounted(port: CephVolumes, volume: Stored, sync: bool, size: int = 512 * MIB) -> Path:
    port.create(volume, size)
    with CLIENTS.open("a") as file:
        print(port.attach(volume), file=file)
    return Path(port.mount(volume, sync))


def postgres(program: str, *arguments: str, stdin: str = "") -> str:
    path = max(Path("/usr/lib/postgresql").glob(f"*/bin/{program}"))
    variables = {"PGDATA": "/run/pg", "PGHOST": "127.0.0.1", "PGDATABASE": "postgres", "PGCTLTIMEOUT": "600"}
    return subprocess.check_output([path, *arguments], input=stdin, user="nobody", env=variables, cwd="/", text=True)


def start_postgres(port: CephVolumes) -> None:
    path = mounted(port, POSTGRES, sync=False)
    shutil.chown(path, "nobody")
    subprocess.run(["mount", "--mkdir", "--bind", path, "/run/pg"], check=True)
    if not os.listdir(path):
        postgres("initdb", "--no-sync", "--auth=trust")
    (path / "postmaster.pid").unlink(missing_ok=True)
    postgres("pg_ctl", "start", "--log=/run/pg/log", "--options=-k ''")


def test_volumes_grow_while_they_are_used(port, volume) -> None:
    path = mounted(port, volume, sync=False, size=32 * MIB)
    with (path / "file").open("wb") as file:
        port.grow(volume, 128 * MIB)
        port.grow(volume, 64 * MIB)
        wait_until("it has grown", lambda: port.usage(volume).size > 110 * MIB)
        file.write(bytes(40 * MIB))
    port.detach(volume)
    port.grow(volume, 256 * MIB)
    assert (mounted(port, volume, sync=False) / "file").stat().st_size == 40 * MIB
    assert port.usage(volume).size > 220 * MIB
    port.detach(volume)


def test_before_the_power_cut(port) -> None:
    start_postgres(port)
    uploads = mounted(port, UPLOADS, sync=True)
    assert mount_at(Path("/run/pg")).source.startswith("/dev/rbd")
    assert "wsync" in mount_at(uploads.parent).options
    files = [sqlite3.connect(mounted(port, one, sync=one == SQLITE) / "db") for one in (SQLITE, CONTROL)]
    for file in files:
        file.executescript("pragma journal_mode=wal; pragma synchronous=normal; create table t(n)")
    os.sync()
    Path("/proc/sys/vm/dirty_writeback_centisecs").write_text("0")
    inserts = "insert into t values (1);\n" * COMMITS
    postgres("psql", "--set=ON_ERROR_STOP=1", stdin=f"create table t(n int);\n{inserts}")
    for file in files:
        file.executescript(inserts)
    for number in range(COMMITS):
        (uploads / "part").write_text(str(number))
        (uploads / "part").rename(uploads / str(number))
    print(CUT_POWER)
    signal.pause()


def test_after_the_power_cut(port) -> None:
    def rows(volume: Stored) -> int:
        with closing(sqlite3.connect(mounted(port, volume, sync=True) / "db")) as file:
            return file.execute("select count(*) from t").fetchone()[0]

    assert port.attachments() == []
    assert os.path.islink(port.path(POSTGRES))
    start_postgres(port)
    assert int(postgres("psql", "-Atc", "select count(*) from t")) == COMMITS
    assert rows(SQLITE) == COMMITS
    assert rows(CONTROL) < COMMITS, "the page cache survived, so this test proves nothing"
    uploads = {file.name: file.read_text() for file in mounted(port, UPLOADS, sync=True).iterdir()}
    assert uploads == {str(number): str(number) for number in range(COMMITS)}


def limited(mebibytes: int) -> list[str]:
    """A command that runs programs together within a limit, as MemoryMax= does."""
    root = Path("/sys/fs/cgroup")
    subprocess.run(["mount", "-t", "cgroup2", "none", root], check=True)
    (root / "cgroup.subtree_control").write_text("+memory")
    (root / "unit").mkdir()
    (root / "unit/memory.max").write_text(f"{mebibytes}M")
    return ["sh", "-c", 'echo 0 >"$0" && exec "$@"', f"{root}/unit/cgroup.procs"]


def test_writes_finish_when_memory_is_short(port, ceph) -> None:
    """To free memory the kernel must write to an OSD that itself needs memory."""
    volumes = (Stored("bulk"), Stored("bulk-files", "shared"))
    paths = [mounted(port, one, sync=False) for one in volumes]
    source = DISK / "source"
    with source.open("wb") as file:
        file.writelines([os.urandom(MIB)] * 400)
    copy = ["dd", f"if={source}", "bs=1M", "conv=fsync", "status=none"]
    with open(os.memfd_create("taken"), "wb") as taken:  # User-Mode Linux cannot map so much into one process
        os.posix_fallocate(taken.fileno(), 0, TAKEN_MIB * MIB)
        for limit in ([], limited(128)):
            began = time.monotonic()
            writers = [subprocess.Popen([*limit, *copy, f"of={path}/file"]) for path in paths]
            if limit:
                assert subprocess.call([*limit, sys.executable, "-Ic", "b'x' * 2**30"]) == -signal.SIGKILL
            assert [writer.wait() for writer in writers] == [0, 0]
            print(f"written in {time.monotonic() - began:.0f} s;", Path("/proc/meminfo").read_text().splitlines()[2])
    assert "pgsteal_kswapd 0\n" not in Path("/proc/vmstat").read_text(), "memory was never short"
    assert ceph.exited() == []
    for one in volumes:
        port.detach(one)
        subprocess.run(["cmp", source, mounted(port, one, sync=False) / "file"], check=True)
