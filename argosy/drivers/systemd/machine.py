"""What all units that systemd runs on a machine share: the connection, the fence, directories and names."""

from __future__ import annotations

import asyncio
import fcntl
import os
from collections.abc import Iterable
from pathlib import Path

from argosy_core.rules.workloads import Process

from ..machine.processes import members
from ..units.labels import folder_name, unit_name
from . import paths
from .bus import Systemd
from .fence_service import FenceService
from .notifications import Notifications

#: Variables that name the directory of a unit's secrets, or a file in it.
_SECRET_FOLDERS = ("CREDENTIALS_DIRECTORY", "ARGOSY_TOKEN_FILE")
#: Keys with which only systemd knows who may read the secrets, or where they are.
_OWN_CREDENTIALS = frozenset(
    "DynamicUser ImportCredential LoadCredential LoadCredentialEncrypted SetCredential SetCredentialEncrypted".split()
)
#: Commands that are started at the same time.
_STARTS_MAX = 16


class SystemdMachine:
    """The shared state of the handles of all units.  ``base`` is the machine's directory."""

    def __init__(self, systemd: Systemd, base: Path, boot_id: str) -> None:
        self.systemd = systemd
        self.base = base
        self.boot_id = boot_id
        self._unit_path: list[str] = []
        self.inherited: list[str] = []  # variables that systemd gives all services
        for folder in (paths.RUN, paths.RUN / "environment", paths.RUN / "daemons", paths.FILES):
            folder.mkdir(mode=0o755, parents=True, exist_ok=True)
        # a killed host leaves secrets, which also permit a start; a job that still needs them fails and is repeated
        for file in (paths.RUN / "environment").iterdir():
            file.unlink()
        self._alive = os.open(paths.HOST_LOCK, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        fcntl.flock(self._alive, fcntl.LOCK_SH)  # gates wait for it, and keep it only for a moment
        #: systemd starts processes only when no request waits
        self.starting = asyncio.Semaphore(_STARTS_MAX)
        self.fence = FenceService(systemd, base / "lease")
        self.notifications = Notifications(systemd.loop)

    def close(self) -> None:
        """Disconnect from systemd; the fence stays."""
        self.fence.close()
        self.notifications.close()
        self.systemd.close()
        os.close(self._alive)

    def units(self) -> list[str]:
        """Units that systemd runs, or ran, for this machine."""
        return [unit_name(path.parent.name) for path in (self.base / "units").glob("*/systemd.json")]

    def folder(self, unit: str) -> Path:
        """The directory in which Argosy keeps what it must know of a unit."""
        return self.base / "units" / folder_name(unit)

    async def conflicting_file(self, service: str) -> str:
        """A unit file with this name that Argosy did not write for a unit; empty if there is none."""
        if not self._unit_path:
            self._unit_path = await self.systemd.setting("UnitPath")
            self.inherited = [assignment.partition("=")[0] for assignment in await self.systemd.setting("Environment")]
        return _find_foreign_file(self._unit_path, service)

    def processes(self, services: Iterable[str], is_fenced: bool) -> list[int]:
        """The processes of some services."""
        group = paths.slice_group(is_fenced)
        return [pid for service in services for pid in members(paths.group_of(group, service))]

    def hand_over(self, service: str, command: Process) -> tuple[dict[str, str], tuple[str, ...]]:
        """(variables, LoadCredential=) of a command: systemd hands over its secrets where only it can."""
        environment = command.environment
        folder = os.path.dirname(environment.get("ARGOSY_TOKEN_FILE", ""))
        if not folder or not any(key in _OWN_CREDENTIALS for key, _ in command.native.keys):
            return environment, ()
        target = f"/run/credentials/{service}"
        moved = {name: environment[name].replace(folder, target, 1) for name in _SECRET_FOLDERS if name in environment}
        names = sorted(os.listdir(folder)) if os.path.isdir(folder) else []
        moved["CREDENTIALS_DIRECTORY"] = target
        return {**environment, **moved}, tuple(f"{name}:{folder}/{name}" for name in names)


def _find_foreign_file(folders: list[str], service: str) -> str:
    for folder in folders:
        path = os.path.join(folder, service)
        is_of_unit = folder == str(paths.FILES) and service != paths.FENCE and _is_ours(path)
        if os.path.lexists(path) and not is_of_unit:
            return path
    return ""


def _is_ours(path: str) -> bool:
    try:
        with open(path) as file:
            return file.readline().startswith(paths.MARK)
    except OSError:
        return False
