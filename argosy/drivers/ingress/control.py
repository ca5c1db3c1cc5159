"""A blocking client of HAProxy's master socket and runtime API (its management guide, section 9)."""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

from argosy_core.rules.ingress.haproxy.config import WORKER_SOCKET
from argosy_core.rules.ingress.haproxy.unit import MASTER_SOCKET
from argosy_core.rules.ingress.proxy import ProxyError

#: Seconds that HAProxy may be silent during a command.
ANSWER_S = 5.0
#: Kinds of rows of ``show stat``, which can be added up.
FRONTENDS = 1
BACKENDS = 2
SERVERS = 4
_MASTER = re.compile(r"^\d+\s+master\s+(\d+)\s+\[failed: (\d+)\]", re.MULTILINE)
_WORKER = re.compile(r"^(\d+)\s+worker\s", re.MULTILINE)


class NotRunning(ProxyError):
    """Nothing listens on the socket."""


class Processes(NamedTuple):
    """The processes of one HAProxy."""

    worker: int  # 0 while there is none
    old_workers: tuple[int, ...]
    reloads: int  # including those that failed
    has_failed: bool  # the last reload


@contextmanager
def _as_proxy_errors() -> Iterator[None]:
    try:
        yield
    except FileNotFoundError, ConnectionRefusedError:
        raise NotRunning("HAProxy is not running") from None
    except OSError as error:
        raise ProxyError(f"HAProxy does not answer: {error.strerror or error}") from None


def _answer(connection: socket.socket, command: str, is_master: bool = False) -> str:
    answer = bytearray()
    with _as_proxy_errors():
        connection.sendall(f"{command}\n".encode())
        if is_master:  # unlike a worker, it waits for further commands
            connection.shutdown(socket.SHUT_WR)
        while data := connection.recv(1 << 20):
            answer += data
    return answer.decode("utf-8", "replace")


class Control:
    """The sockets in one directory.  Every method raises :class:`ProxyError`."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def _connect(self, name: str, stack: ExitStack) -> socket.socket:
        with _as_proxy_errors():
            folder = os.open(self._directory, os.O_PATH | os.O_CLOEXEC)
            stack.callback(os.close, folder)
            connection = stack.enter_context(socket.socket(socket.AF_UNIX))
            connection.settimeout(ANSWER_S)
            connection.connect(f"/proc/self/fd/{folder}/{name}")  # the path of a socket has at most 107 bytes
        return connection

    def _exchange(self, name: str, command: str) -> str:
        with ExitStack() as stack:
            return _answer(self._connect(name, stack), command, name == MASTER_SOCKET)

    @contextmanager
    def connected(self, count: int) -> Iterator[list[Callable[[str], str]]]:
        """Functions that each send one command to the worker that is now the current one."""
        with ExitStack() as stack:
            yield [partial(_answer, self._connect(WORKER_SOCKET, stack)) for _ in range(count)]

    def ask(self, command: str, old_worker: int = 0) -> str:
        """The answer of the current worker, or of an old one; that of an old one which has ended is an error text."""
        if old_worker:
            return self._exchange(MASTER_SOCKET, f"@!{old_worker} {command}")
        return self._exchange(WORKER_SOCKET, command)

    def run(self, command: str, *accepted: str) -> None:
        """Run commands on the current worker; each line of the answer must contain one of ``accepted``."""
        for line in self.ask(command).splitlines():
            if line.strip() and not any(text in line for text in accepted):
                raise ProxyError(f"HAProxy refuses '{' '.join(command.split()[:3])}': {line.strip()}")

    def processes(self) -> Processes:
        """Ask the master for its processes."""
        try:
            answer = self._exchange(MASTER_SOCKET, "show proc")
        except NotRunning:
            self.ask("show version")  # the master closes its socket during a reload, but a worker's stays open
            answer = ""
        master = _MASTER.search(answer)
        if master is None:
            raise ProxyError("HAProxy does not answer: it is being reloaded or stopped")
        current, _, old = answer.partition("# old workers")
        workers = [int(pid) for pid in _WORKER.findall(current)]
        old_workers = tuple(int(pid) for pid in _WORKER.findall(old))
        return Processes(workers[0] if workers else 0, old_workers, int(master[1]), master[2] != "0")

    def begin_reload(self) -> None:
        """Tell the master to start a worker with the current files."""
        try:
            self._exchange(MASTER_SOCKET, "reload")
        except NotRunning:
            raise
        except ProxyError:
            pass  # the master drops the connection when it executes itself again

    def info(self, old_worker: int = 0) -> dict[str, str]:
        """The fields of ``show info``."""
        return fields_of(self.ask("show info", old_worker))

    def table(
        self, kinds: int, columns: tuple[str, ...], backend: str = "-1", old_worker: int = 0, server_id: int = -1
    ) -> list[list[str]]:
        """Some columns of ``show stat``; no rows if the worker or the backend does not exist."""
        return rows_of(self.ask(f"show stat {backend} {kinds} {server_id}", old_worker), columns)

    def ask_all(self, *commands: str) -> list[str]:
        """The answers to several commands, which come from the same worker even during a reload."""
        answers = self.ask("; ".join(commands)).split("\n\n")[:-1]
        if len(answers) != len(commands):
            raise ProxyError("HAProxy does not answer: it is being reloaded or stopped")
        return answers


def fields_of(answer: str) -> dict[str, str]:
    """Parse the answer to ``show info``."""
    return {name: value.strip() for name, _, value in (line.partition(":") for line in answer.splitlines())}


def rows_of(answer: str, columns: tuple[str, ...]) -> list[list[str]]:
    """Parse the answer to ``show stat``, and return some of its columns."""
    header, *lines = answer.splitlines() or [""]
    if not header.startswith("# "):
        return []
    names = header[2:].split(",")
    places = [names.index(column) for column in columns]
    rows = (line.split(",", max(places) + 1) for line in lines if line)
    return [[row[place] for place in places] for row in rows if len(row) > max(places)]
