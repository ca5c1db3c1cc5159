"""The real :class:`argosy_core.rules.backups.port.Backups`, in the host process."""

from __future__ import annotations

import os
import sys
import threading
from pathlib import Path

from argosy_core.rules.backups.port import Backups
from kernel.ports.backups import Repository

from ..restic.proxy import proxy_variables
from . import pause, scratch
from .dumps import Dumps
from .repository import BASE_VARIABLE, CLUSTER_VARIABLE


class HostBackups(Backups):
    """``base``: the host's directory; ``engine``: the address of its container engine; ``cluster``: its id."""

    def __init__(self, base: Path, engine: str, cluster: str = "") -> None:
        self._base = base.absolute()
        self._engine = engine
        self._cluster = cluster
        self._dumps = Dumps(self._base)
        threading.Thread(target=scratch.sweep, args=(base,), name="backup copies", daemon=True).start()

    def program(self) -> tuple[list[str], dict[str, str]]:
        return self._module("argosy.host.backup", f"--engine={self._engine}")

    def app_program(self) -> tuple[list[str], dict[str, str]]:
        return self._module("argosy.cli.apps.backups")

    def _module(self, name: str, *options: str) -> tuple[list[str], dict[str, str]]:
        paths = [str(Path(__file__).parents[3]), *filter(None, sys.path)]  # a slot has its own packages
        command = [sys.executable, "-B", "-P", "-m", name, f"--base={self._base}", *options]
        return command, {
            **proxy_variables(),
            "PYTHONPATH": os.pathsep.join(paths),
            BASE_VARIABLE: str(self._base),
            CLUSTER_VARIABLE: self._cluster,
        }

    def paused_within(self, seconds: float) -> float:
        return pause.paused_within(self._base, seconds)

    def open_dump(self, repository: Repository, snapshot: str) -> str:
        return self._dumps.open(repository, snapshot)

    def open_files(self, repository: Repository, snapshot: str, path: str) -> str:
        return self._dumps.open_files(repository, snapshot, path)

    def read_dump(self, session: str, offset: int) -> bytes:
        return self._dumps.read(session, offset)
