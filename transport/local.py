"""A host's Unix socket: where it is, and an operator's commands through it, each one POST of CBOR."""

from __future__ import annotations

import os
import selectors
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.client import HTTPException
from pathlib import Path
from typing import Any

from kernel.errors import code_of
from kernel.util.unix_http import UnixConnection

from .client import ClientTimeout, Inquiry, UnreachableError
from .codec import FrameError, decode, encode, pack, unpack
from .errors import RemoteError

#: The socket's name in a host's data directory, and where a machine's own host has it besides.
SOCKET_NAME = "argosy.sock"
MACHINE_SOCKET = Path("/run") / SOCKET_NAME
#: The path that takes commands.
COMMAND_PATH = "/argosy/v1/command"


@contextmanager
def short_path(path: Path) -> Iterator[str]:
    """An address for a Unix socket at any path: the kernel's own limit is 107 bytes (unix(7))."""
    handle = os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield f"/proc/self/fd/{handle}/{path.name}"
    finally:
        os.close(handle)


def bind(path: Path) -> socket.socket:
    """A Unix socket to which only root and this process's user may connect; raises ``OSError``."""
    path.unlink(missing_ok=True)
    listening = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC)
    try:
        with short_path(path) as address:
            listening.bind(address)
        path.chmod(0o600)  # nobody connects before it listens
    except OSError:
        listening.close()
        raise
    return listening


def answer_body(value: Any, error: BaseException | None) -> bytes:
    """The answer to a command: ``[true, value]``, or ``[false, [code, text]]``."""
    if error is None:
        try:
            return encode([True, pack(value)])
        except ValueError as failure:
            error = failure
    return encode([False, [0, [code_of(error), str(error)]]])


class LocalConnection(UnixConnection):
    """HTTP over a Unix socket whose path may have any length."""

    def __init__(self, path: Path, timeout: float) -> None:
        super().__init__(str(path), timeout)

    def connect(self) -> None:
        """Open the socket."""
        with short_path(Path(self.path)) as address:
            self._connect_to(address)


class LocalClient:
    """Asks the host on this machine; root and the host's own user may."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def ask(self, message: Any, timeout: float, inquiry: Inquiry | None = None) -> Any:
        """Carry out a command.  Raises ``RemoteError``, ``ClientTimeout`` or ``UnreachableError``."""
        connection = LocalConnection(self._path, timeout)
        try:
            connection.request("POST", COMMAND_PATH, encode(pack(message)), {"Content-Type": "application/cbor"})
            if inquiry is not None:
                self._await_inquiring(connection.sock, timeout, inquiry)
            answer = connection.getresponse()
            body = answer.read()
        except TimeoutError:
            raise ClientTimeout(f"no answer within {timeout:g} s") from None
        except PermissionError:
            raise UnreachableError(f"{self._path} is for root and the host's own user") from None
        except (OSError, HTTPException) as error:
            raise UnreachableError(f"{self._path}: {getattr(error, 'strerror', None) or error}") from None
        finally:
            connection.close()
        if answer.status != 200:
            raise RemoteError("refused", body.decode(errors="replace").strip())
        try:
            done, packed = decode(body)
            value = unpack(packed)
        except (FrameError, TypeError, ValueError) as error:
            raise UnreachableError(f"{self._path}: not an answer of Argosy: {error}") from None
        if done:
            return value
        raise RemoteError(str(value[0]), str(value[1]))

    def close(self) -> None:
        """Does nothing: there is no open connection between commands."""

    def _await_inquiring(self, link: socket.socket, timeout: float, inquiry: Inquiry) -> None:
        """Wait until an answer begins to arrive, and ask meanwhile whether the host is at work."""
        deadline = time.monotonic() + timeout
        with selectors.DefaultSelector() as selector, suppress(RemoteError):
            selector.register(link, selectors.EVENT_READ)
            while not selector.select(inquiry.interval_s):
                if inquiry.is_at_work(self.ask(inquiry.message, timeout)):
                    deadline = time.monotonic() + timeout
                elif time.monotonic() >= deadline:
                    raise TimeoutError
