"""Whatever is damaged in a repository, a restore or a download is complete, or fails and leaves the data as it was."""

from __future__ import annotations

import os
import random
import shutil
from contextlib import suppress
from itertools import product

import pytest

from argosy.drivers.backup import repository
from argosy_core.rules.backups.jobs import SAFE_TAG
from kernel.ports.protocols import VolumeError

from .machine import MIB, Machine, each_restic, machine, saved
from .restoring import Restores, contents, place_of
from .test_integrity import flip
from .writers import needs_root

__all__ = ["each_restic", "machine"]
pytestmark = [needs_root, pytest.mark.skipif(shutil.which("restic") is None, reason="apt-get install restic")]

#: What a backup stores for these paths, and the other kinds of files in a repository.
PATHS = {"top": "/", "folder": "/2024", "subfolder": "/2025/may", "file": "/2025/may/p", "sparse file": "/disk"}
FILES = {"config": "config", "key": "keys/*", "index": "index/*", "snapshot": "snapshots/*", "pack": "data/*/*"}
KINDS = [*PATHS, *FILES, "dump", "way back"]
HARMS = {"flipped": flip, "removed": lambda file, _: file.unlink(), "truncated": os.truncate}
SAMPLE = [("folder", "flipped", "Debian's"), ("way back", "flipped", "current"), ("file", "removed", "current")]


class Trial:
    """A backup with files, a dump, and a later backup with the present data."""

    def __init__(self, machine: Machine, rng: random.Random) -> None:
        self.machine, self.rng = machine, rng
        self.restores = Restores(machine)
        data = self.restores.data
        for path in ("2023/p", "2024/p", "2025/may/p", "2025/p", "disk"):
            (data / path).parent.mkdir(parents=True, exist_ok=True)
            (data / path).write_bytes(rng.randbytes(rng.randrange(1000, 50_000)))
        os.truncate(data / "disk", 2 * MIB)
        self.wanted = contents(data)
        assert machine.back_up() == 0
        self.rows = rng.randbytes(50_000)
        repository.save_dump(lambda: [self.rows], ["--host=rows", f"--tag={SAFE_TAG}"])
        (data / "2023/p").unlink()
        (data / "contract").write_bytes(rng.randbytes(5000))
        self.present = contents(data)
        assert machine.back_up() == 0
        self.first, self.dump, self.last = (one.id for one in saved())

    def damage(self, kind: str, harm: str) -> None:
        places = {"dump": (self.dump, "/dump"), "way back": (self.last, "/contract")}
        if kind in FILES:
            file = self.rng.choice(sorted((self.machine.folder / "repository").glob(FILES[kind])))
            HARMS[harm](file, self.rng.randrange(file.stat().st_size))
        else:
            HARMS[harm](*place_of(*places.get(kind) or (self.first, PATHS[kind])))

    def run_all(self) -> None:
        restores = self.restores
        with suppress(VolumeError):
            assert restores.fetch(self.first, "/") == self.wanted
        with suppress(VolumeError):
            inside = {path[5:]: data for path, data in self.wanted.items() if path.startswith("2025/")}
            assert restores.fetch(self.first, "/2025") == inside
        with suppress(VolumeError):
            assert restores.dump(self.dump) == self.rows
        with suppress(VolumeError), repository.opened_dump(self.dump) as read:  # as for manifests and images
            assert read(-1) == self.rows
        if way_back := self.replaces(lambda: restores.in_place(self.first)):
            restores.in_place(way_back, saves=False)
            assert contents(restores.data) == self.present
        self.replaces(lambda: restores.in_place(self.first, saves=False))
        self.replaces(lambda: restores.restore(self.first))

    def replaces(self, command):
        before = contents(self.restores.data)
        try:
            result = command()
        except VolumeError, ValueError:
            assert contents(self.restores.data) == before
            return None
        assert contents(self.restores.data) == self.wanted
        return result


def try_damage(machine: Machine, kind: str, harm: str) -> None:
    trial = Trial(machine, random.Random(f"{kind} {harm}"))
    trial.damage(kind, harm)
    trial.run_all()


@pytest.mark.slow("It runs restic many times, and guards against the loss of data.")
@pytest.mark.parametrize(("kind", "harm", "each_restic"), SAMPLE, indirect=["each_restic"])
def test_a_sample_of_damage(machine, each_restic, kind, harm):
    try_damage(machine, kind, harm)


@pytest.mark.thorough("It takes many minutes; a sample runs before each merge.")
@pytest.mark.parametrize(("kind", "harm"), list(product(KINDS, HARMS)))
def test_each_kind_of_damage(machine, each_restic, kind, harm):
    try_damage(machine, kind, harm)
