"""The real :class:`argosy_core.rules.notify.port.Sender`.

A process, unlike a thread, can be ended when a server answers too slowly, and it keeps apprise out of the host.  It
gets the URL on standard input, and its standard error is discarded: a traceback could show the URL.
"""

from __future__ import annotations

import subprocess
import threading
from collections.abc import Callable

import msgspec

from argosy_core.rules.notify.heartbeat import CALL_S
from argosy_core.rules.notify.port import SEND_S, Message, Outcome, Sender

from ..children import run_job


class Request(msgspec.Struct):
    """What the process reads; it writes an :class:`Outcome`."""

    url: str
    message: Message | None
    seconds: float
    is_heartbeat: bool = False


class HostSender(Sender):
    """Waits for each process in a daemon thread."""

    def __init__(self, seconds: float = SEND_S) -> None:
        self._seconds = seconds

    def send(self, url: str, message: Message | None, done: Callable[[Outcome, None], None]) -> None:
        _start(Request(url, message, self._seconds), done)

    def ping(self, url: str, done: Callable[[Outcome, None], None]) -> None:
        _start(Request(url, None, min(self._seconds, CALL_S), is_heartbeat=True), done)


def _start(request: Request, done: Callable[[Outcome, None], None]) -> None:
    threading.Thread(target=lambda: done(_run(request), None), name="notify", daemon=True).start()


def _run(request: Request) -> Outcome:
    try:
        process = run_job("argosy.drivers.notify", msgspec.json.encode(request), request.seconds)
    except subprocess.TimeoutExpired:
        return Outcome(f"no answer within {request.seconds:g} s", may_have_arrived=True)
    except OSError as error:
        return Outcome(f"the process that sends could not be started: {error.strerror}")
    try:
        return msgspec.json.decode(process.stdout, type=Outcome)
    except msgspec.DecodeError:
        return Outcome(f"the process that sends has ended with status {process.returncode}", may_have_arrived=True)
