"""What the units that systemd runs on a machine have in common: its lease, their names, their secrets."""

from __future__ import annotations

import asyncio
import fcntl
import logging
import os
import sys
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import msgspec

from fleet.version import VERSION
from fleet.workloads import Process
from kernel._aliases import keep_old_names

from ..fence import FENCE_S_MAX, LeaseFile
from ..machine.processes import members
from ..units.labels import folder_name, unit_name
from . import paths
from .bus import Systemd, SystemdError

logger = logging.getLogger("argosy.units")

#: Variables that name the directory of a unit's secrets, or a file in it.
_SECRET_FOLDERS = ("CREDENTIALS_DIRECTORY", "ARGOSY_TOKEN_FILE")
#: Keys with which only systemd knows who may read the secrets, or where they are.
_OWN_CREDENTIALS = frozenset(
    "DynamicUser LoadCredential LoadCredentialEncrypted SetCredential SetCredentialEncrypted".split()
)
#: Messages of one service that are kept until its handle is open.
_UNHEARD_MAX = 100
#: Commands that are started at the same time.
_STARTS_MAX = 16
#: Seconds between attempts to start the fence.
_FENCE_AGAIN_S = 1.0
#: Seconds between attempts to reach their receiver.
_AGAIN_S = 0.2
_PROGRAM = Path(__file__).parent
_MARK = "# Written by Argosy"


class Message(msgspec.Struct, frozen=True):
    """What a process of a service said."""

    service: str
    pid: int
    said: dict[str, str]


Listener = Callable[[Message], None]


class SystemdMachine:
    """See the module docstring.  ``base`` is the machine's directory."""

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
        self._listeners: dict[str, Listener] = {}
        self._unheard: dict[str, list[Message]] = {}  # of services whose handle is not open yet
        #: systemd starts processes only when no request waits
        self.starting = asyncio.Semaphore(_STARTS_MAX)
        self._is_fenced = asyncio.Event()  # the fence works
        self._is_fence_disturbed = False  # somebody has queued a job for it since its last start began
        self._tasks = [systemd.loop.create_task(work) for work in (self._keep_fence(), self._receive())]
        systemd.watch_jobs(paths.FENCE, self._restore_fence)

    def close(self) -> None:
        """Disconnect from systemd; the fence stays."""
        for task in self._tasks:
            task.cancel()
        self.systemd.close()
        os.close(self._alive)

    def units(self) -> list[str]:
        """Units that systemd runs, or ran, for this machine."""
        return [unit_name(path.parent.name) for path in (self.base / "units").glob("*/systemd.json")]

    def folder(self, unit: str) -> Path:
        """The directory in which Argosy keeps what it must know of a unit."""
        return self.base / "units" / folder_name(unit)

    # -- the lease --------------------------------------------------------------------------------------

    async def await_fence(self) -> None:
        """Wait until there is something that would end fenced units: none may start before."""
        await self._is_fenced.wait()

    def _restore_fence(self) -> None:
        """Somebody stops or restarts the fence, which exclusive units cannot do without."""
        self._is_fence_disturbed = True
        if self._is_fenced.is_set():
            self._is_fenced.clear()
            self._tasks = [task for task in self._tasks if not task.done()]
            self._tasks.append(self.systemd.loop.create_task(self._keep_fence()))

    async def _keep_fence(self) -> None:
        """Let systemd run the process that ends fenced units: it works when this one is frozen or dead."""
        while not self._is_fenced.is_set():
            await self.systemd.ready()
            try:
                self._is_fence_disturbed = False
                if await self._start_fence() == "done":
                    [state] = await self.systemd.states(paths.FENCE)
                    if self._is_fence_disturbed or state.job or state.active != "active":
                        await asyncio.sleep(_AGAIN_S)
                        continue
                    if not self.is_lease_over():
                        self.lease_renewed()  # the fence of a host with another directory may have forbidden it
                    self._is_fenced.set()
                    return
                problem = "it did not start"
            except (OSError, SystemdError) as error:
                problem = str(error)
            logger.error("%s: %s; exclusive units wait for it", paths.FENCE, problem)
            await asyncio.sleep(_FENCE_AGAIN_S)

    async def _start_fence(self) -> str:
        """The result of the start."""
        words = [sys.executable, "-I", "-S", str(_PROGRAM), str(self.base / "lease")]
        command = " ".join(f'"{word}"' for word in words)
        service = f"""{_MARK} {VERSION}: ends units when this machine's lease is over.
[Unit]
Description=Argosy: ends units with the machine's lease
StartLimitIntervalSec=0
[Service]
ExecStart={command} {paths.slice_group(True)} {paths.RUN}
Slice={paths.SLICE}
Sockets={paths.FENCE_SOCKET}
Restart=always
RestartSec=0
OOMScoreAdjust=-1000
"""
        socket = f"""{_MARK}: messages of units.
[Unit]
Description=Argosy: messages of units (sd_notify(3))
[Socket]
ListenDatagram={paths.RUN}/notify
PassCredentials=yes
"""
        changed = False
        for name, text in ((paths.FENCE_SOCKET, socket), (paths.FENCE, service)):
            file = paths.FILES / name
            if not file.exists() or file.read_text() != text:  # an upgrade, or a host with another directory
                paths.write(file, text, 0o644)
                await self.systemd.load(name)
                changed = True
        return await (await self.systemd.start(paths.FENCE, anew=changed))

    def lease_renewed(self) -> None:
        """Let fenced units start; the fence forbids it again."""
        if not paths.LEASE.exists():
            paths.LEASE.touch()

    def is_lease_over(self) -> bool:
        """Whether fenced units may not start."""
        return LeaseFile(self.base / "lease").is_over()

    def was_fenced(self, found: dict[str, Any]) -> bool:
        """Whether the fence ended a service with these properties."""
        try:
            first, last = map(int, (paths.RUN / "fenced").read_text().split())
        except (OSError, ValueError):
            return False
        began, ended = found["ExecMainStartTimestampMonotonic"], found["ExecMainExitTimestampMonotonic"]
        return bool(began <= last and first <= ended <= last + FENCE_S_MAX * 1e6)

    # -- messages of sd_notify(3) -------------------------------------------------------------------------

    async def _receive(self) -> None:
        """Hand out what the units say, as their one receiver passes it on."""
        while True:
            try:
                reader, writer = await asyncio.open_unix_connection(str(paths.RUN / "host"))
            except OSError:
                await asyncio.sleep(_AGAIN_S)
                continue
            try:
                while line := await reader.readline():
                    self._hand_out(msgspec.json.decode(line, type=Message))
            except (OSError, ValueError) as error:
                logger.warning("messages of units may have been lost: %s", error)
            finally:
                writer.close()

    def _hand_out(self, message: Message) -> None:
        listener = self._listeners.get(message.service)
        if listener is not None:
            listener(message)
        else:
            waiting = self._unheard.setdefault(message.service, [])
            waiting.append(message)
            del waiting[:-_UNHEARD_MAX]

    def listen(self, service: str, listener: Listener) -> None:
        """Call ``listener`` with the messages of a service, first with those that came before."""
        self._listeners[service] = listener
        for message in self._unheard.pop(service, []):
            listener(message)

    def unlisten(self, service: str) -> None:
        """End :meth:`listen`."""
        self._listeners.pop(service, None)

    # -- services ---------------------------------------------------------------------------------------

    async def stranger(self, service: str) -> str:
        """The unit file of somebody else that has this name; empty if there is none."""
        if not self._unit_path:
            self._unit_path = await self.systemd.setting("UnitPath")
            self.inherited = [word.partition("=")[0] for word in await self.systemd.setting("Environment")]
        return _find_stranger(self._unit_path, service)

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
        there = f"/run/credentials/{service}"
        moved = {name: environment[name].replace(folder, there, 1) for name in _SECRET_FOLDERS if name in environment}
        names = sorted(os.listdir(folder)) if os.path.isdir(folder) else []
        moved["CREDENTIALS_DIRECTORY"] = there
        return {**environment, **moved}, tuple(f"{name}:{folder}/{name}" for name in names)


def _find_stranger(folders: list[str], service: str) -> str:
    for folder in folders:
        path = os.path.join(folder, service)
        is_of_unit = folder == str(paths.FILES) and service != paths.FENCE and _is_ours(path)
        if os.path.lexists(path) and not is_of_unit:
            return path
    return ""


def _is_ours(path: str) -> bool:
    try:
        with open(path) as file:
            return file.readline().startswith(_MARK)
    except OSError:
        return False


keep_old_names(globals())
