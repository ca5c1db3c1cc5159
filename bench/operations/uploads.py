"""A backup of a database and its uploads after a few new ones, beside version 0.10.0 on a larger disk."""

from __future__ import annotations

import os
import re
import shutil
import statistics
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple
from unittest import mock

from argosy.drivers.backup.processes import all_processes
from argosy.drivers.volumes.listing import WRITE_S
from argosy_core.rules.backups.jobs import BackupJob
from tests.previous import FORMAT_0_10, install_previous
from tests.real import engine
from tests.real.backups.databases import POSTGRES, VOLUME, Bank, running_bank
from tests.waiting import wait_until

from ..lab import Lab, MissingError
from ..table import Row

_UPLOADS = "uploads"
_UNIT = "capture"
_FILE_BYTES = 100_000
_NEW_FILES = 20
_TURNS = 3
#: The bytes of PostgreSQL for each unit of pgbench's scale, and those of its log and its templates.
_SCALE_BYTES = 16_000_000
_FIXED_BYTES = 200_000_000
_FULL = 0.7
#: Version 0.10.0 gets a disk of so many times the size.
_LARGER = 2.5
_POLL_S = 0.02


class _Cost(NamedTuple):
    moved_bytes: float
    seconds: float
    cpu_s: float
    pause_s: float
    is_safe: bool


def uploads(lab: Lab) -> list[Row]:
    """The bytes, the time and the pause of a backup after 20 new uploads, on a disk that is 70 % full."""
    lab.need("restic", "mkfs.ext4")
    if engine.missing():
        raise MissingError(engine.missing())
    ours = _measure(lab, "present", 1.0)
    with mock.patch.dict(os.environ, PYTHONPATH=str(install_previous(lab.folder / "uploads-source", FORMAT_0_10))):
        theirs = _measure(lab, "0.10.0", _LARGER)
    new = _median(ours)
    old = _median(theirs)
    files, scale = lab.effort.uploads
    moved = new.moved_bytes / old.moved_bytes
    took = new.seconds / old.seconds
    return [
        Row(
            f"a backup of PostgreSQL ({scale * _SCALE_BYTES / 1e6:.0f} MB) and {files:,} uploads "
            f"({files * _FILE_BYTES / 1e9:g} GB) after {_NEW_FILES} new ones",
            _in_words(new),
            f"0.10.0: {_in_words(old)}",
            f"bytes {moved:.2f}, time {took:.2f}",
            goal="safe; a fifth of the bytes, a third of the time, no longer pause",
            met=new.is_safe and moved <= 1 / 5 and took <= 1 / 3 and new.pause_s <= old.pause_s,
            data={"argosy": [cost._asdict() for cost in ours], "previous": [cost._asdict() for cost in theirs]},
        )
    ]


def _in_words(cost: _Cost) -> str:
    safety = "safe" if cost.is_safe else "unsafe"
    times = f"{cost.seconds:.1f} s ({cost.cpu_s:.1f} s of CPU), pause {cost.pause_s:.2f} s"
    return f"{safety}; {cost.moved_bytes / 1e9:.2f} GB, {times}"


def _median(costs: list[_Cost]) -> _Cost:
    return _Cost(
        moved_bytes=statistics.median(cost.moved_bytes for cost in costs),
        seconds=statistics.median(cost.seconds for cost in costs),
        cpu_s=statistics.median(cost.cpu_s for cost in costs),
        pause_s=statistics.median(cost.pause_s for cost in costs),
        is_safe=all(cost.is_safe for cost in costs),
    )


def _measure(lab: Lab, version: str, disk_factor: float) -> list[_Cost]:
    lab.say(f"backing uploads up with the {version} version")
    files, scale = lab.effort.uploads
    folder = lab.folder / f"uploads-{version}"
    folder.mkdir()
    disk_bytes = int((files * _FILE_BYTES + scale * _SCALE_BYTES + _FIXED_BYTES) / _FULL * disk_factor)
    with running_bank(folder, POSTGRES, scale, f"Volume={_UPLOADS}:/uploads", disk_bytes) as bank:
        _upload(bank, range(files))
        uploaded = time.monotonic()
        _submit_capture(bank)
        disk = shutil.disk_usage(bank.data)
        if disk.total > disk_bytes:
            raise RuntimeError(f"{bank.data} is not on the disk that was made for it")
        if disk_factor == 1 and (lacking := int(disk.free - (1 - _FULL) * disk.total)) > 0:
            subprocess.run(["fallocate", "-l", str(lacking), bank.data.parents[1] / "ballast"], check=True)
        wait_until("the uploads are no longer new", lambda: time.monotonic() - uploaded > WRITE_S)
        bank.start_load()
        lab.say(f"the first backup: {_in_words(_back_up(bank))}")
        costs = []
        for first in range(files, files + _TURNS * _NEW_FILES, _NEW_FILES):
            _upload(bank, range(first, first + _NEW_FILES))
            costs.append(_back_up(bank))
            lab.say(_in_words(costs[-1]))
        has_borrowed = "needed no copy" in _log(bank)
        if has_borrowed and disk_factor != 1:
            raise RuntimeError(f"the backup has not run version {version}")
    shutil.rmtree(folder)
    return costs


def _upload(bank: Bank, numbers: range) -> None:
    for number in numbers:
        path = bank.data.parents[1] / _UPLOADS / "_data" / str(number // 500) / f"{number}.jpg"
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(os.urandom(_FILE_BYTES))


def _submit_capture(bank: Bank) -> None:
    """Submit the service that saves both volumes in one pause, as an application's backup does."""
    variables = {"RESTIC_PASSWORD": (bank.hosts.folder / "password").read_text(), "PATH": os.defpath}
    subprocess.run(["restic", "init", "-q", "--no-cache", "-r", bank.repository], env=variables, check=True)
    path = bank.hosts.folder / f"{_UNIT}.service"
    path.write_text(BackupJob((VOLUME, _UPLOADS), bank.repository).unit())
    bank.hosts.ok("unit", "submit", str(path))


def _back_up(bank: Bank) -> _Cost:
    pauses = len(_pauses(bank))
    with ThreadPoolExecutor(1) as thread:
        started = thread.submit(bank.hosts.argosy, "unit", "restart", _UNIT)
        process = wait_until("the backup", lambda: _process(bank))
        began = time.monotonic()
        moved = 0
        ticks = 0
        with suppress(OSError):  # it has ended
            while True:
                counters = dict(line.split(": ") for line in (process / "io").read_text().splitlines())
                moved = int(counters["rchar"]) + int(counters["wchar"])
                ticks = sum(map(int, (process / "stat").read_text().rpartition(")")[2].split()[11:15]))
                time.sleep(_POLL_S)
        seconds = time.monotonic() - began
        started.result()
    wait_until("the end of its service", lambda: bank.hosts.units()[f"{_UNIT}.service"]["active"] != "activating")
    listed = [bank.hosts.json("volume", "backups", volume, bank.repository) for volume in (VOLUME, _UPLOADS)]
    is_safe = all(rows and rows[-1]["safe"] for rows in listed)
    return _Cost(moved, seconds, ticks / os.sysconf("SC_CLK_TCK"), sum(_pauses(bank)[pauses:]), is_safe)


def _process(bank: Bank) -> Path | None:
    for pid in sorted(all_processes()):
        with suppress(OSError):
            words = Path(f"/proc/{pid}/cmdline").read_text(errors="replace").split("\0")
            if (
                "argosy.host.backup" in words[:5]
                and f"--base={bank.hosts.folder / 'h1'}" in words
                and _UPLOADS in words
            ):
                return Path(f"/proc/{pid}")
    return None


def _pauses(bank: Bank) -> list[float]:
    return [float(seconds) for seconds in re.findall(r"pause of (\S+) s", _log(bank))]


def _log(bank: Bank) -> str:
    return bank.hosts.argosy("unit", "logs", "-n", "1000", _UNIT).stdout
