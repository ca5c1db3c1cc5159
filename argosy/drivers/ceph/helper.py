"""Talks to Ceph through a helper process that keeps a connection open.

Ceph's bindings belong to the system's Python, and their calls cannot be interrupted, so the host does not load them.
"""

from __future__ import annotations

import base64
import errno
import itertools
import json
import socket
import subprocess
import threading
import time
from collections.abc import Mapping
from concurrent.futures import Future
from contextlib import suppress
from pathlib import Path

import msgspec

from kernel.ports.replicated import Connection, StorageError, StorageTimeout

from .client_options import client_options

SYSTEM_PYTHON = "/usr/bin/python3"
BINDINGS = "python3-rados python3-rbd python3-cephfs"
#: Seconds that a request may take unless it says otherwise, and after which Ceph's library gives up one operation.
REQUEST_S = 10.0
OPERATION_S = 20
#: The process is replaced when a request is still unanswered so many seconds after its deadline.
HUNG_S = 30.0
#: The most unanswered requests; each has a thread in the helper.
REQUESTS_MAX = 512
_START = "import runpy, sys; sys.path.append(sys.argv[1]); runpy.run_module('bindings', run_name='__main__')"


class _HelperEnded(StorageTimeout):
    """The process ended before it answered: it was replaced, or Ceph's library crashed."""


class _Answer(msgspec.Struct):
    number: int  # 0: the helper could not connect
    value: object = None
    error: str = ""
    errno: int = 0

    def failure(self, prefix: str = "") -> StorageError:
        return (StorageTimeout if self.errno == errno.ETIMEDOUT else StorageError)(prefix + self.error, self.errno)


class _Process:
    """One helper process, and the thread that reads its answers."""

    def __init__(self, connection: Connection) -> None:
        self._monitors = ", ".join(connection.monitors)
        self._lock = threading.Lock()
        self._numbers = itertools.count(1)
        self._pending: dict[int, tuple[Future[object], float]] = {}
        self._failure: StorageError | None = None
        self._socket, other = socket.socketpair()
        argv = [SYSTEM_PYTHON, "-I", "-B", "-c", _START, str(Path(__file__).parent)]
        with other:
            end = other.fileno()
            try:
                self._child = subprocess.Popen(
                    argv, stdin=end, stdout=end, stderr=subprocess.DEVNULL, cwd="/", env={}, start_new_session=True
                )
            except OSError as error:
                self._socket.close()
                raise StorageError(f"{SYSTEM_PYTHON}: {error.strerror}; run: apt-get install {BINDINGS}") from None
        timeouts = dict.fromkeys(("rados_mon_op_timeout", "rados_osd_op_timeout"), str(OPERATION_S))
        self._send(connection.user, client_options(connection) | timeouts, connection.pool, connection.file_system)
        threading.Thread(target=self._read, name="ceph-helper", daemon=True).start()

    def is_usable(self) -> bool:
        with self._lock:
            overdue = time.monotonic() - HUNG_S
            is_hung = any(deadline < overdue for _, deadline in self._pending.values())
            return self._failure is None and not is_hung and len(self._pending) < REQUESTS_MAX

    def request(self, timeout_s: float, *request: object) -> Future[object]:
        future = Future[object]()
        with self._lock:
            if self._failure is not None:
                raise self._failure
            number = next(self._numbers)
            self._pending[number] = future, time.monotonic() + timeout_s
            self._send(number, *request)
        return future

    def kill(self) -> None:
        self._child.kill()

    def _send(self, *message: object) -> None:
        try:
            self._socket.sendall(json.dumps(message).encode() + b"\n", socket.MSG_DONTWAIT)
        except OSError:  # it has ended, or has not read for long
            self.kill()

    def _read(self) -> None:
        failure: StorageError | None = None
        with self._socket.makefile("rb") as lines, suppress(OSError, msgspec.DecodeError):
            for line in lines:
                answer = msgspec.json.decode(line, type=_Answer)
                if not answer.number:
                    failure = answer.failure(f"cannot connect to the storage at {self._monitors}: ")
                    break
                with self._lock:
                    future, _ = self._pending.pop(answer.number)
                if answer.error:
                    future.set_exception(answer.failure())
                else:
                    future.set_result(answer.value)
        self.kill()
        status = self._child.wait()
        if status == 1:
            failure = StorageError(f"{SYSTEM_PYTHON} cannot load Ceph's bindings; run: apt-get install {BINDINGS}")
        elif failure is None:
            failure = _HelperEnded(f"the connection to the storage was closed before it answered (status {status})")
        with self._lock:
            self._failure = failure
            self._socket.close()
            for future, _ in self._pending.values():
                future.set_exception(failure)


class Helper:
    """Requests block, may come from many threads at once, and raise :class:`StorageError`."""

    def __init__(self, retries: int = 0) -> None:
        """A request whose process ends is sent again up to ``retries`` times, so it must then be idempotent."""
        self._retries = retries
        self._lock = threading.Lock()
        self._connection: Connection | None = None
        self._process: _Process | None = None

    @property
    def connection(self) -> Connection:
        """The current settings."""
        if (connection := self._connection) is None:
            raise StorageError("replicated storage is not enabled; run: argosy storage enable")
        return connection

    def configure(self, connection: Connection | None) -> None:
        """Use these settings from now on, and connect in the background."""
        with self._lock:
            if connection == self._connection:
                return
            if self._process is not None:
                self._process.kill()
            self._connection = connection
            self._process = None
        with suppress(StorageError):  # the first request reports it
            self._running()

    def close(self) -> None:
        """End the process; its requests fail."""
        self.configure(None)

    def mon(self, command: Mapping[str, object], timeout_s: float = REQUEST_S, data: str = "") -> bytes:
        """The output of a command to the monitors; ``data`` is its input."""
        return self._command("mon", timeout_s, _as_json(command), data)

    def osd(self, number: int, command: Mapping[str, object], timeout_s: float = REQUEST_S) -> bytes:
        """The output of a command to one OSD."""
        return self._command("osd", timeout_s, number, _as_json(command))

    def pg(self, group: str, command: Mapping[str, object], timeout_s: float = REQUEST_S) -> bytes:
        """The output of a command to a placement group."""
        return self._command("pg", timeout_s, group, _as_json({"pgid": group, **command}))

    def do(self, subject: str, method: str, *arguments: object, timeout_s: float = OPERATION_S) -> object:
        """Call a method in :mod:`argosy.drivers.ceph.bindings`; ``subject`` is ``commands`` or a kind of volume."""
        for _ in range(self._retries):
            with suppress(_HelperEnded):
                return self._request(timeout_s, subject, method, arguments)
        return self._request(timeout_s, subject, method, arguments)

    def ask[T](
        self, answer: type[T], subject: str, method: str, *arguments: object, timeout_s: float = OPERATION_S
    ) -> T:
        """As :meth:`do`, for an answer of this type."""
        return msgspec.convert(self.do(subject, method, *arguments, timeout_s=timeout_s), answer)

    def _command(self, daemon: str, timeout_s: float, *arguments: object) -> bytes:
        return base64.b64decode(self.ask(str, "commands", daemon, *arguments, timeout_s=timeout_s))

    def _request(self, timeout_s: float, *request: object) -> object:
        try:
            return self._running().request(timeout_s, *request).result(timeout_s)
        except TimeoutError:
            raise StorageTimeout(f"the storage did not answer within {timeout_s:g} s", errno.ETIMEDOUT) from None

    def _running(self) -> _Process:
        with self._lock:
            if self._process is None or not self._process.is_usable():
                if self._process is not None:
                    self._process.kill()
                self._process = _Process(self.connection)
            return self._process


def _as_json(command: Mapping[str, object]) -> str:
    return json.dumps({"format": "json", **command})
