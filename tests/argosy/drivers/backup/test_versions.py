"""Machines with different versions of restic share a repository."""

from __future__ import annotations

import os
from collections.abc import Callable
from itertools import permutations

import pytest

from argosy.drivers.volumes import restic
from argosy_core.rules.backups.volume_backups import FIRST_FORMAT
from kernel.ports.backups import Repository
from kernel.ports.protocols import VolumeError
from tests.real.network.current_engine import unpacked
from tests.restic import CURRENT, OLDEST, program

from .machine import Machine, machine, saved

__all__ = ["machine"]
pytestmark = [
    pytest.mark.thorough("It runs restic many times; the simulator and one real backup run before each merge."),
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root"),
]
Switch = Callable[[str], None]


@pytest.fixture
def use(monkeypatch: pytest.MonkeyPatch) -> Switch:
    """Debian 11 has restic 0.11, which knows only the first format of repositories, like 0.12 in Ubuntu 22.04."""
    folders = {
        "old": unpacked("old-restic", "restic", suite="bullseye") / "usr/bin",
        "Debian's": program(OLDEST).parent,
        "current": program(CURRENT).parent,
    }
    return lambda name: monkeypatch.setenv("PATH", str(folders[name]), prepend=":")


@pytest.mark.parametrize(
    "versions", [("old", "Debian's"), ("current", "old"), ("current", "Debian's")], ids=" and ".join
)
def test_each_restores_the_others_backup(machine: Machine, use: Switch, versions: tuple[str, str]) -> None:
    use(versions[0])
    variables = machine.repository.variables | ({FIRST_FORMAT: "1"} if "old" in versions else {})
    restic.snapshots(Repository(machine.repository.address, variables), create=True)
    for writer, reader in permutations(versions):
        use(writer)
        (machine.lib / "a/file").write_text(writer)
        assert machine.back_up(keep=1) == 0
        use(reader)
        (backup,) = saved()
        assert (machine.restored(backup) / "file").read_text() == writer


def test_a_restic_that_is_too_old_for_a_repository_is_named(machine: Machine, use: Switch) -> None:
    restic.snapshots(machine.repository, create=True)
    use("old")
    with pytest.raises(VolumeError, match="restic is too old for the repository; install 0.14 or later"):
        restic.snapshots(machine.repository, create=True)
