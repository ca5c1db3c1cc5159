"""Sends the library's calls, and converts their answers and errors."""

from __future__ import annotations

import sys
from pathlib import Path
lazy import subprocess

import msgspec

from actors.operator.command import Command
from argosy.cli.session import ClientSession, default_context, with_context
from transport.client import ClientTimeout, UnreachableError
from transport.context import Context, ContextError
from transport.errors import RemoteError

from .errors import Invalid, Timeout, Unavailable, of_code, of_exit

#: Seconds beyond the timeout, in which a host says what it was still waiting for.
_ANSWER_S = 5.0


class Connection:
    """A session of the command line that neither prints nor exits."""

    def __init__(self, context: str, endpoint: str, timeout: float) -> None:
        if "://" in endpoint and ("," in endpoint or not endpoint.startswith("unix://")):
            raise Invalid("bad_request", f"endpoint {endpoint}: expected HOST:PORT[,HOST:PORT...] or unix://SOCKET")
        path = Path(context).absolute() if context else default_context()
        try:
            if context or path.exists():
                Context.load(path)
        except ContextError as error:
            raise Invalid("bad_request", f"context {path}: {error}") from None
        self.timeout = timeout
        self._session = ClientSession(context and str(path), endpoint, timeout)
        self._client = self._session.client()

    def call[T](self, command: Command, answer: type[T]) -> T:
        """Execute a verb."""
        try:
            return msgspec.convert(self._session.try_call(command, self.timeout + _ANSWER_S), answer)
        except RemoteError as error:
            raise of_code(error.code, str(error)) from None
        except ClientTimeout as error:
            raise Timeout("timeout", str(error)) from None
        except UnreachableError as error:
            raise Unavailable("link_lost", f"the cluster is not reachable: {with_context(error)}") from None

    def run[T](self, arguments: list[str], answer: type[T]) -> T:
        """Run a command that prints JSON.  A process of its own keeps the output of builds from the caller's."""
        where = [f"--context={self._session.context}", f"--endpoint={self._session.endpoint}"]
        command = [sys.executable, "-P", "-m", "argosy", *where, *arguments]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)
        if done.returncode:
            raise of_exit(done.returncode, done.stderr.decode(errors="replace").strip().removeprefix("argosy: "))
        return msgspec.json.decode(done.stdout, type=answer)

    def close(self) -> None:
        """Close the socket."""
        self._client.close()
