"""The secrets of containers: files on the machine, in memory where that is possible, that the engine mounts."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from argosy_core.rules.unitfile.secrets import Secret

from ...units.credentials import write_file
from ...units.labels import folder_name


class ContainerSecrets:
    """The secret files of all containers of a machine.  ``base`` is the machine's directory."""

    def __init__(self, base: Path, machine: str) -> None:
        shared = Path("/run")
        self._folder = shared / "argosy-secrets" / machine if os.access(shared, os.W_OK) else base / "secrets"

    def write(self, unit: str, files: Sequence[tuple[Secret, bytes]]) -> list[dict[str, Any]]:
        """Replace the files of a unit; returns the engine's mounts for them."""
        self.drop(unit)
        if not files:
            return []
        for parent in (self._folder.parent, self._folder):  # out of reach of everybody else on the machine
            parent.mkdir(mode=0o700, exist_ok=True)
        folder = self._folder / folder_name(unit)
        folder.mkdir(mode=0o700)
        mounts = []
        for number, (secret, value) in enumerate(files):
            path = folder / str(number)
            write_file(path, value, secret.mode, secret.uid, secret.gid)
            mounts.append({"Type": "bind", "Source": str(path), "Target": secret.target, "ReadOnly": True})
        return mounts

    def drop(self, unit: str) -> None:
        """Remove the files of a unit."""
        shutil.rmtree(self._folder / folder_name(unit), ignore_errors=True)

    def sweep(self, kept: Iterable[str]) -> None:
        """Remove the files of all other units."""
        known = {folder_name(unit) for unit in kept}
        for folder in self._folder.iterdir() if self._folder.is_dir() else ():
            if folder.name not in known:
                shutil.rmtree(folder, ignore_errors=True)
