"""The storage in daily use: ordinary files on a default volume, and a year of backups.  No hosts take part."""

from __future__ import annotations

import io
import os
import re
import subprocess
import tarfile
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from argosy.drivers.ceph.clients.volumes import CephVolumes
from argosy.drivers.ceph.servers import housekeeping
from argosy.drivers.ceph.servers.files import MemberFiles
from argosy_core.rules.storage.cluster import Member
from kernel.ports.replicated import Stored
from tests.real.mounts.databases import POSTGRES, postgres
from tests.real.standalone_ceph import install
from tests.real.storage import lab as ceph
from tests.real.storage.site import missing

from ..lab import FULL, Lab, MissingError, in_turns, median
from ..table import Row
from ..traffic.sites import rate_row
from ..waiting import until

FILES, BYTES, SHARE = 10_000, 1 << 30, 0.8
SNAPSHOTS, OVERHEAD_MB = 8_760, 100
_PEER, _LOCAL = "plain ext4 on RBD", "local disk"
_BIG_TABLE = "create table big as select repeat('x', 1000) from generate_series(1, 300000)"
_POSTGRES_OPTIONS = "-k '' --wal_level=minimal --max_wal_senders=0 --autovacuum=off"
#: Volumes that are backed up at once, and the snapshots between two runs of the housekeeping.
_VOLUMES, _STEP = 6, 438
_BACK_UP = f"""\
from concurrent.futures import ThreadPoolExecutor
def back_up(volume):
    with rbd.Image(pool, f"aging{{volume}}") as image:
        for _ in range({_STEP // _VOLUMES}):
            image.create_snap("backup")
            image.write(b"row" * 1000, 0)
            image.remove_snap("backup")
list(ThreadPoolExecutor({_VOLUMES}).map(back_up, range({_VOLUMES})))
"""


@contextmanager
def _storage(lab: Lab) -> Iterator[ceph.Lab]:
    if reason := missing():
        raise MissingError(reason)
    lab.say("starting three members of a storage")
    with ceph.laboratory(Path(tempfile.mkdtemp(dir=lab.folder)), (6 * ceph.GIB,) * 3) as storage:
        storage.create()
        storage.await_clean()
        yield storage


def _divisor(lab: Lab) -> int:
    return 1 if lab.effort.starts >= FULL.starts else 20


def files(lab: Lab) -> list[Row]:
    """Small files and small writes with a final sync, beside a mount without Argosy's writeback and limit."""
    count, size, archive = FILES // _divisor(lab), BYTES // _divisor(lab), lab.folder / "small.tar"
    with tarfile.open(archive, "w") as tar:
        for number in range(count):
            entry = tarfile.TarInfo(f"{number % 100}/{number}")
            entry.size = 2000 + number % 8 * 2000
            tar.addfile(entry, io.BytesIO(os.urandom(entry.size)))
    works = {
        f"unpack {count:,} small files": (f"tar -xf {archive}", count, "{:,.0f} files/s"),
        f"write {size >> 20:,} MiB in 4 KiB pieces": (
            f"dd if=/dev/zero of=big bs=4K count={size >> 12} status=none",
            size / 1e6,
            "{:,.0f} MB/s",
        ),
    }
    port, volume, rows = lab.shared(_storage).port(), Stored("files"), []
    port.create(volume, 3 * BYTES)
    port.attach(volume)

    def rate(command: str, amount: float, name: str) -> float:
        place = _mount(port, volume, name)
        with tempfile.TemporaryDirectory(dir=lab.folder if name == _LOCAL else place) as folder:
            subprocess.run(["sync", "-f", folder], check=True)
            begun = time.monotonic()
            subprocess.run(["sh", "-ec", f"{command}; sync -f ."], cwd=folder, check=True)
            return amount / (time.monotonic() - begun)

    for work, (command, amount, form) in works.items():
        rates = in_turns(lab.effort.few, ("argosy", _PEER, _LOCAL), partial(rate, command, amount))
        row = rate_row(f"a default volume: {work}", rates, _PEER, SHARE, form)
        row.note = f"{_LOCAL} {form.format(median(rates[_LOCAL]))}"
        rows.append(row)
    port.detach(volume)
    return rows


def scan(lab: Lab) -> list[Row]:
    """PostgreSQL's commits during the first read of a new table, which dirties all of its pages, and the second."""
    install("postgresql")
    port = lab.shared(_storage).port()
    port.create(POSTGRES, 2 * BYTES)
    with postgres(port) as run, ThreadPoolExecutor(1) as reader:

        def read() -> None:
            run("psql", "-c", "select count(*) from big")
            port.flush(POSTGRES)

        def longest_commit(name: str) -> float:
            reading, taken, begun = reader.submit(read), list[float](), time.monotonic()
            while not (taken and reading.done()):
                said = run("psql", "-vON_ERROR_STOP=1", stdin="\\timing\n" + "insert into small values (1);\n" * 10)
                taken += [float(ms) / 1000 for ms in re.findall(r"Time: ([\d.]+)", said)]
            reading.result()
            lab.say(f"{name}: {len(taken)} commits in {time.monotonic() - begun:.1f} s, the longest {max(taken):.2f} s")
            return max(taken)

        def both_reads(name: str) -> tuple[float, float]:
            _mount(port, POSTGRES, name)
            run("psql", "-qc", "drop table if exists big", "-c", _BIG_TABLE, "-c", "checkpoint")
            return longest_commit(f"{name}, first read"), longest_commit(f"{name}, second read")

        run("initdb", "--no-sync", "--auth=trust")
        run("pg_ctl", "start", "--log=log", f"--options={_POSTGRES_OPTIONS}")
        try:
            run("psql", "-c", "create table small (n int)")
            seconds = in_turns(1 if _divisor(lab) > 1 else 3, ("argosy", _PEER), both_reads)
        finally:
            run("pg_ctl", "stop", "--mode=immediate")
    own, peer = (median([first for first, _ in seconds[name]]) for name in ("argosy", _PEER))
    work = "PostgreSQL's longest commit while 350 MB are read for the first time"
    return [Row(work, f"{own:.1f} s", f"{_PEER} {peer:.1f} s", f"{own / peer:.2f}x", data={"seconds": seconds})]


def _mount(port: CephVolumes, volume: Stored, name: str) -> str:
    place = port.mount(volume, sync=name == _PEER)
    if name == _PEER:
        port.relax(volume)
    return place


def aging(lab: Lab) -> list[Row]:
    """Snapshots are taken and deleted as by hourly backups, with the housekeeping; then a member joins."""

    def stored() -> list[int]:
        """What Ceph has allocated for objects and maps, and the monitors' stores."""
        counters = (storage.read("perf dump", to=n, logger="bluestore")["bluestore"] for n in range(3))
        stores = (sum(one.stat().st_size for one in own.config.parent.glob("mon/store.db/*")) for own in storage.files)
        return [
            one.get("bluestore_allocated", one.get("allocated")) + store
            for one, store in zip(counters, stores, strict=True)
        ]

    lab.unshare()
    count = SNAPSHOTS // _divisor(lab)
    with _storage(lab) as storage:
        port = storage.port()
        for volume in range(_VOLUMES):
            port.create(Stored(f"aging{volume}"), 64 << 20)
        before = stored()
        for done in range(_STEP, count + 1, _STEP):
            storage.python(_BACK_UP)
            survey = storage.until("the housekeeping", storage.tend)
            if done == count:
                until("the end of the housekeeping", partial(_is_tidy, storage), 3 * housekeeping.RUN_S, 3.0)
            grown = [(after - earlier) / 1e6 for earlier, after in zip(before, stored(), strict=True)]
            used = max(disk.used for disk in survey.disks) / 1e6
            lab.say(f"{done:,} snapshots: {max(grown):.0f} MB; an OSD uses {used:.0f} MB, including its database")
        begun = time.monotonic()
        _join(storage)
        joined = time.monotonic() - begun
    return [
        Row(
            f"overhead on a member after {count:,} snapshots",
            f"{max(grown):.0f} MB",
            goal=f"< {OVERHEAD_MB} MB",
            met=max(grown) < OVERHEAD_MB,
            note=f"a new member then had its copies after {joined:.0f} s",
            data={"MB": grown, "join_s": joined},
        )
    ]


def _is_tidy(storage: ceph.Lab) -> bool:
    storage.tend()
    deleted = sum(len(pool["snaps"]) for pool in storage.read("osd dump")["removed_snaps_queue"])
    return deleted <= housekeeping.DELETED_MAX and not storage.read("mgr stat")["available"]


def _join(storage: ceph.Lab) -> None:
    member = Member("m3", "m3", "127.0.0.4", 3, 6 * ceph.GIB)
    storage.cluster = replace(storage.cluster, members=(*storage.cluster.members, member))
    storage.files.append(own := MemberFiles(storage.folder, storage.cluster.fsid, member))
    own.configure(storage.setup(3))
    own.create_disk(storage.setup(3), storage.ceph)
    storage.start("osd", 3)
    storage.until("its copies", lambda: any(3 in group.current for group in storage.tend().groups))
    storage.await_clean()
