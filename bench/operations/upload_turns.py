"""Backups of a volume after 20 new uploads, in turns with the previous release."""

from __future__ import annotations

import os
import resource
import shlex
import shutil
import statistics
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from argosy.drivers.backup.repository import BASE_VARIABLE, CLUSTER_VARIABLE
from argosy.drivers.volumes.listing import WRITE_S
from tests.previous import install_previous, python_for, version_of
from tests.waiting import wait_until

from ..lab import Lab
from ..table import Row

_FILE_BYTES = 100_000
_NEW_FILES = 20
_TURNS = 4
_RATIO_MAX = 1.1
_CHILD = Path(__file__).with_name("upload_child.py")
#: Counts the calls that open the repository, each of which derives its key.
_WRAPPER = '#!/bin/sh\n[ "$1" = version ] || echo >> {calls}\nexec {restic} "$@"\n'


class _Cost(NamedTuple):
    seconds: float
    cpu_s: float
    calls: float

    def __str__(self) -> str:
        return f"{self.seconds:.1f} s ({self.cpu_s:.1f} s of CPU), {self.calls:g} calls of restic"


class _Version:
    """A source tree with a repository of its own.  Both have the same key, since restic calibrates each new one."""

    def __init__(self, source: Path, folder: Path, empty_repository: Path) -> None:
        self._python = python_for(source)
        self._calls = folder / "calls"
        shutil.copytree(empty_repository, folder / "repository")
        wrapper = folder / "restic"
        restic = shlex.quote(str(shutil.which("restic")))
        wrapper.write_text(_WRAPPER.format(calls=shlex.quote(str(self._calls)), restic=restic))
        wrapper.chmod(0o755)
        self._variables = {
            "PATH": f"{folder}:{os.environ['PATH']}",
            "PYTHONPATH": str(source),
            "RESTIC_REPOSITORY": str(folder / "repository"),
            "RESTIC_PASSWORD": "bench",
            "RESTIC_CACHE_DIR": str(folder / "cache"),
            BASE_VARIABLE: str(folder),
            CLUSTER_VARIABLE: "bench",
        }

    def back_up(self, volume: Path) -> _Cost:
        self._calls.write_text("")
        began = time.monotonic()
        used = _cpu_s()
        subprocess.run([self._python, "-P", _CHILD, volume.parents[1], volume.name], env=self._variables, check=True)
        return _Cost(time.monotonic() - began, _cpu_s() - used, self._calls.read_text().count("\n"))


def upload_turns(lab: Lab) -> list[Row]:
    """The time of a backup after 20 new uploads, relative to the previous release."""
    lab.need("restic", "mkfs.ext4")
    files = lab.effort.uploads[0]
    folder = lab.folder / "upload-turns"
    previous = install_previous(folder / "source")
    empty = folder / "empty"
    variables = {"RESTIC_PASSWORD": "bench", "PATH": os.environ["PATH"]}
    subprocess.run(["restic", "init", "-q", "--no-cache", "-r", empty], env=variables, check=True)
    ours = _Version(Path(__file__).parents[2], folder / "present", empty)
    theirs = _Version(previous, folder / "previous", empty)
    costs: dict[_Version, list[_Cost]] = {ours: [], theirs: []}
    with ExitStack() as cleanup:
        cleanup.callback(shutil.rmtree, folder)
        volume = _make_disk(folder, 3 * files * _FILE_BYTES, cleanup) / "uploads"
        _upload(volume, range(files))
        uploaded = time.monotonic()
        wait_until("the uploads are no longer new", lambda: time.monotonic() - uploaded > WRITE_S)
        for version in costs:
            lab.say(f"a first backup: {version.back_up(volume)}")
        for turn in range(_TURNS):
            _upload(volume, range(files + turn * _NEW_FILES, files + (turn + 1) * _NEW_FILES))
            for version in (ours, theirs) if turn % 2 else (theirs, ours):
                costs[version].append(version.back_up(volume))
        name = version_of(previous)
    new, old = (_Cost(*map(statistics.median, zip(*costs[version], strict=True))) for version in (ours, theirs))
    return [
        Row(
            f"a backup of {files:,} uploads after {_NEW_FILES} new ones",
            str(new),
            f"{name}: {old}",
            f"time {new.seconds / old.seconds:.2f}, CPU {new.cpu_s / old.cpu_s:.2f}",
            goal=f"at most {_RATIO_MAX} times as long",
            met=new.seconds <= _RATIO_MAX * old.seconds,
            data={
                "argosy": [cost._asdict() for cost in costs[ours]],
                "previous": [cost._asdict() for cost in costs[theirs]],
            },
        )
    ]


def _make_disk(folder: Path, size: int, cleanup: ExitStack) -> Path:
    image = folder / "disk"
    image.touch()
    os.truncate(image, size)
    disk = folder / "lib"
    disk.mkdir()
    subprocess.run(["mkfs.ext4", "-q", image], check=True)
    subprocess.run(["mount", "-o", "loop", image, disk], check=True)
    cleanup.callback(subprocess.run, ["umount", disk], check=True)
    return disk


def _upload(volume: Path, numbers: range) -> None:
    for number in numbers:
        path = volume / str(number // 500) / f"{number}.jpg"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(os.urandom(_FILE_BYTES))


def _cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
