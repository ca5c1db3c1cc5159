"""Starts the resolver when it is first needed, adopts one that an earlier host process started, and replaces it.

Until then the host process holds the sockets itself, as systemd does for socket activation: the first query waits in
one of them while the resolver starts.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import socket
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec

from argosy_core.rules.network.names_table import Change, Table
from argosy_core.rules.network.port import NetworkError
from kernel.util.host_port import join_host_port

from ..children import python_path, start_detached
from ..resolver.protocol import REPORT_BYTES_MAX, SOCKET_FILE, Address, Report, Settings
from ..units.labels import DIRECTORY_VARIABLE
from .resolver_handover import Sockets, retire

logger = logging.getLogger("argosy.names")

#: Seconds that a resolver has to start, and for each report to the host process; it sends one at least every 3 s.
START_S_MAX = 30.0
SILENCE_S_MAX = 10.0
#: Seconds before the next attempt: after a resolver has ended, and after an error.
AGAIN_S = 0.1
RETRY_S = 2.0
#: Unread bytes after which the connection to a resolver is closed; the next one begins with the whole table.
BACKLOG_BYTES_MAX = 64 * 1024 * 1024
#: Binds an address that no interface has yet (ip(7)).
_IP_FREEBIND = 15
#: Where this version is installed.
ROOT = Path(__file__).parents[3]


class ResolverKeeper:
    """The host's side of one resolver.  ``base`` is the machine's directory, ``folder`` the resolver's."""

    def __init__(
        self,
        base: Path,
        folder: Path,
        table: Table,
        on_report: Callable[[Report], None],
        on_problem: Callable[[str], None],
    ) -> None:
        self._base = base
        self._folder = folder
        self._table = table
        self._on_report = on_report
        self._on_problem = on_problem
        self._settings: Settings | None = None
        self._is_final = False
        self._is_needed = False
        self._woken = asyncio.Event()
        self._writer: asyncio.StreamWriter | None = None
        self._task: asyncio.Task[None] | None = None
        self._inherited: Sockets = {}  # from a resolver that is being replaced

    def configure(self, settings: Settings, is_final: bool) -> None:
        """Say where to listen.  Until that ``is_final``, a running resolver is adopted whatever its settings."""
        if (settings, is_final) == (self._settings, self._is_final):
            return
        self._settings = settings
        self._is_final = is_final
        self._woken.set()
        if self._writer is not None:
            self._writer.close()  # the next greeting shows whether it can stay
        if self._task is None and (settings.listeners or (self._folder / SOCKET_FILE).exists()):
            self._task = asyncio.get_running_loop().create_task(self._keep())

    def start(self) -> None:
        """Start the resolver without waiting for a query."""
        self._is_needed = True
        self._woken.set()

    def send(self, change: Change) -> None:
        """Pass on a change that the table already has."""
        if self._writer is not None and not self._writer.is_closing():
            self._writer.write(change.dump() + b"\n")
            if self._writer.transport.get_write_buffer_size() > BACKLOG_BYTES_MAX:
                self._writer.transport.abort()

    def close(self) -> None:
        """Leave the resolver to the next host process."""
        if self._task is not None:
            self._task.cancel()
        self._close_inherited()

    def _close_inherited(self) -> None:
        while self._inherited:
            self._inherited.popitem()[1].close()

    async def _keep(self) -> None:
        failures = 0
        while True:
            try:
                if not await self._follow():
                    await self._activate()
                    continue
                failures = 0
            except NetworkError as error:
                failures += 1
                if failures > 1:  # a resolver that is just exiting still has the ports
                    self._on_problem(f"resolver down: {error}")
            await asyncio.sleep(RETRY_S if failures > 1 else AGAIN_S)

    async def _follow(self) -> bool:
        """Keep a running resolver up to date until the connection ends; False if there is none."""
        try:
            reader, writer = await self._connect()
        except OSError:
            return False
        self._is_needed = True
        try:
            async with asyncio.timeout(SILENCE_S_MAX):
                greeting = await reader.readline()
            if greeting and self._is_final and Report.load(greeting).settings != self._settings:
                self._inherited = await asyncio.to_thread(self._retire)
                return True
            self._writer = writer
            self.send(self._table.as_change())
            while line := await asyncio.wait_for(reader.readline(), SILENCE_S_MAX):
                self._on_problem("")
                self._on_report(Report.load(line))
        except TimeoutError:
            raise NetworkError(
                "it does not answer; kill the processes of 'python -m argosy.drivers.resolver'"
            ) from None
        except (OSError, ValueError, msgspec.DecodeError) as error:
            logger.warning("lost the connection to the resolver: %s", error)
        finally:
            self._writer = None
            writer.close()
        return True

    async def _connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        with _control_path(self._folder) as path:
            return await asyncio.open_unix_connection(path, limit=REPORT_BYTES_MAX)

    def _retire(self) -> Sockets:
        with _control_path(self._folder) as path:
            return retire(path, SILENCE_S_MAX)

    async def _activate(self) -> None:
        """Hold the sockets until the resolver is needed, and start it; returns early if the settings change."""
        loop = asyncio.get_running_loop()
        settings = self._settings
        assert settings is not None
        with contextlib.ExitStack() as stack:
            wanted = [
                (listener.address, kind)
                for listener in settings.listeners
                for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM)
            ]
            kept = {key: stack.enter_context(self._inherited.pop(key)) for key in wanted if key in self._inherited}
            self._close_inherited()
            sockets = [kept.get(key) or stack.enter_context(_bound(*key)) for key in wanted]
            if not self._is_needed:
                self._on_problem("")
            with contextlib.ExitStack() as readers:
                for held in sockets:
                    loop.add_reader(held.fileno(), self.start)
                    readers.callback(loop.remove_reader, held.fileno())
                while settings == self._settings and not (sockets and self._is_needed):
                    self._woken.clear()
                    await self._woken.wait()
            if settings == self._settings:
                await loop.run_in_executor(None, self._spawn, settings, [held.fileno() for held in sockets])

    def _spawn(self, settings: Settings, sockets: list[int]) -> None:
        command = [
            "-P",
            "-m",
            "argosy.drivers.resolver",
            str(self._folder),
            settings.dump().decode(),
            *map(str, sockets),
        ]
        variables = {"PYTHONPATH": python_path(), DIRECTORY_VARIABLE: str(self._base)}
        try:
            make_folder(self._folder)
            status, complaint = start_detached(command, variables, START_S_MAX, "/", sockets)
        except subprocess.TimeoutExpired:
            raise NetworkError(f"it did not start within {START_S_MAX:g} s") from None
        except OSError as error:
            raise NetworkError(f"it could not be started: {error}") from None
        if status:
            raise NetworkError(f"it did not start: {complaint or f'exit status {status}'}")


@contextlib.contextmanager
def _control_path(folder: Path) -> Iterator[str]:
    opened = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:  # the path of a socket is limited to 107 bytes
        yield f"/proc/self/fd/{opened}/{SOCKET_FILE}"
    finally:
        os.close(opened)


def end_resolver(base: Path) -> None:
    """Make the resolver of the machine with this directory exit, if one runs.  It blocks."""
    with contextlib.suppress(FileNotFoundError, ConnectionRefusedError), _control_path(base / "names") as path:
        for held in retire(path, SILENCE_S_MAX).values():
            held.close()


def make_folder(folder: Path) -> None:
    """Create the resolver's directory; it must be able to read its table there without privileges."""
    folder.mkdir(exist_ok=True)
    folder.chmod(0o755)


def _bound(address: Address, kind: socket.SocketKind) -> socket.socket:
    held = socket.socket(socket.AF_INET6 if ":" in address[0] else socket.AF_INET, kind)
    try:
        held.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)
        if kind == socket.SOCK_STREAM:
            held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        held.bind(address)
        if kind == socket.SOCK_STREAM:
            held.listen()
    except OSError as error:
        held.close()
        remedy = f"'ss -lntup sport = {address[1]}' shows who has the port; bind that program to other addresses"
        raise NetworkError(f"cannot listen at {join_host_port(*address)}: {error.strerror}; {remedy}") from None
    return held
