"""Starts the shims of units and connects to them."""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from ..backstop import Backstop
from ..children import start_detached
from ..machine import priority
from ..shim.link import BUSY
from ..units.credentials import Credentials
from ..units.kept_logs import remove_unit_folder
from ..units.labels import DIRECTORY_VARIABLE, UNIT_VARIABLE, folder_name, kill_marked, unit_name

Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]
#: Seconds a shim has to start, and to accept a connection.
SHIM_START_S_MAX = 20.0
CONNECT_S_MAX = 5.0
#: Bytes of one event.
EVENT_BYTES_MAX = 8 * 1024 * 1024
#: Shims that are started at once: each takes a processor for some 30 ms.
PARALLEL_STARTS_MAX = 4
_SHIM = Path(__file__).parents[1] / "shim"


class NotStarted(Exception):
    """No shim could be started."""


class Shims:
    """The shims of one machine.  ``base`` is the machine's directory."""

    def __init__(self, loop: asyncio.AbstractEventLoop, base: Path, credentials: Credentials) -> None:
        self.loop = loop
        self.base = base
        self.backstop = Backstop(base / "lease")
        self._credentials = credentials
        self._units = base / "units"
        self._units.mkdir(parents=True, exist_ok=True)
        # threads with the normal priority, which the shims inherit
        self._threads = ThreadPoolExecutor(PARALLEL_STARTS_MAX, "shims", priority.reset)
        self.boot_id = Path("/proc/sys/kernel/random/boot_id").read_text().strip().replace("-", "")

    def folder(self, unit: str) -> Path:
        """The directory of a unit's shim."""
        return self._units / folder_name(unit)

    def existing(self) -> list[str]:
        """Units that have a shim."""
        return sorted(unit_name(path.parent.name) for path in self._units.glob("*/state.json"))

    async def connect(self, unit: str) -> Connection | None:
        """Connect to the shim of a unit; None if there is none.  Raises ``OSError`` if it is busy."""
        try:
            folder = os.open(self.folder(unit), os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        except FileNotFoundError:
            return None
        path = f"/proc/self/fd/{folder}/shim.sock"  # the path of a socket is limited to 107 bytes
        try:
            async with asyncio.timeout(CONNECT_S_MAX):  # with ``wait_for``, an error would form a cycle with its frames
                return await asyncio.open_unix_connection(path, limit=EVENT_BYTES_MAX)
        except FileNotFoundError, ConnectionRefusedError:
            return None
        finally:
            os.close(folder)

    async def start(self, unit: str, fenced: bool) -> Connection | None:
        """Start a shim and connect to it; raises :class:`NotStarted`, and ``OSError`` if there is one that is busy."""
        await self._in_thread(lambda: self._start(unit, fenced))
        return await self.connect(unit)

    async def kill_leftovers(self, unit: str) -> None:
        """Kill the remaining processes of a unit whose shim has died together with the main process."""
        await self._in_thread(lambda: self._kill_leftovers(unit))

    async def _in_thread(self, work: Callable[[], None]) -> None:
        await self.loop.run_in_executor(self._threads, work)

    def _start(self, unit: str, fenced: bool) -> None:
        folder = self.folder(unit)
        self._kill_leftovers(unit)
        command = ["-I", "-S", str(_SHIM), str(folder), str(self.base / "lease") if fenced else "-"]
        variables = {"PATH": "/usr/bin:/bin", DIRECTORY_VARIABLE: str(self.base), UNIT_VARIABLE: unit}
        try:
            folder.mkdir(parents=True, exist_ok=True)
            status, complaint = start_detached(command, variables, SHIM_START_S_MAX)
        except subprocess.TimeoutExpired:
            raise TimeoutError(f"no shim of {unit} after {SHIM_START_S_MAX:g} s") from None
        except OSError as error:
            raise NotStarted(str(error)) from None
        if status == BUSY:
            raise TimeoutError(f"{unit} has a shim that does not answer yet")
        if status:
            raise NotStarted(complaint or f"exit status {status}")

    def _kill_leftovers(self, unit: str) -> None:
        self._credentials.drop(unit)
        state = self.folder(unit) / "state.json"
        if not self.folder(unit).exists():
            return
        try:
            saved = json.loads(state.read_text())
        except OSError, ValueError:
            saved = {}  # missing or damaged: processes may run all the same
        if saved.get("shim", {}).get("boot_id", self.boot_id).replace("-", "") == self.boot_id:
            self.kill_processes(unit)
        state.unlink(missing_ok=True)

    def kill_processes(self, unit: str) -> None:
        """Kill what a shim of the unit has started, without its help.  It blocks."""
        kill_marked(str(self.base), unit)

    def forget(self, unit: str) -> None:
        """Remove the directory of a unit, but keep its log beside the others."""
        remove_unit_folder(self.loop, self.base, self.folder(unit))
