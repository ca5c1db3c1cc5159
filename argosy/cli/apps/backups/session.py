"""A session that outlasts an election and a restart of its host; all its commands must be safe to repeat."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

import msgspec

from actors.operator.command import Command
from kernel.errors import Failed, StillPulling, code_of
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ...session import ClientSession, is_transient

#: Seconds for which a command is repeated while the cluster does not answer.
PATIENCE_S = 180.0
#: Seconds between two attempts or polls.
POLL_S = 0.25


class PatientSession(ClientSession):
    """Raises :class:`Failed` where other sessions exit."""

    def ask(self, verb: str, timeout: float | None = None, **args: Any) -> Any:
        """Execute a command, and repeat it while the cluster does not answer, or reports progress."""
        deadline = time.monotonic() + PATIENCE_S
        while True:
            try:
                return self.try_ask(verb, timeout, **args)
            except (RemoteError, ClientTimeout, UnreachableError) as error:
                if code_of(error) == StillPulling.code:
                    deadline = time.monotonic() + PATIENCE_S
                elif is_refusal(error) or time.monotonic() > deadline:
                    raise Failed(str(error)) from None
            time.sleep(POLL_S)


def is_refusal(error: Exception) -> bool:
    """Return whether a host has answered with an error that repeating the command would not cure."""
    return not is_transient(error)


def answer[T](session: ClientSession, command: Command, kind: type[T], seconds: float | None = None) -> T:
    """Execute a command, and return its answer as the type ``kind``."""
    return msgspec.convert(session.call(command, seconds), kind, builtin_types=(bytes,))


def wait(obstacle: Callable[[], str], seconds: float = float("inf")) -> None:
    """Poll until ``obstacle`` returns an empty text. After ``seconds``, raise :class:`Failed` with its last text."""
    deadline = time.monotonic() + seconds
    while description := obstacle():
        if time.monotonic() > deadline:
            raise Failed(f"after {seconds / 60:g} minutes, {description}")
        time.sleep(POLL_S)
