"""The real :class:`fleet.notify.port.Sender`.

A process, unlike a thread, can be ended when a server answers too slowly, and it keeps apprise out of the host.  It
gets the URL on standard input, and its standard error is discarded: a traceback could show the URL.
"""

from __future__ import annotations

import os
import ssl
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path

import msgspec

from fleet.notify.heartbeat import CALL_S
from fleet.notify.port import SEND_S, Message, Outcome, Sender

ROOT = Path(__file__).parents[2]
#: The variables of the host that the process gets, in upper or lower case.
_PASSED = {"HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR", "PYTHONDONTWRITEBYTECODE"}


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
        process = subprocess.run(
            [sys.executable, "-P", "-m", "runners.notify"],
            input=msgspec.json.encode(request),
            env=child_environment(),
            cwd="/",
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            timeout=request.seconds,
            check=False,
        )
    except subprocess.TimeoutExpired:
        return Outcome(f"no answer within {request.seconds:g} s", may_have_arrived=True)
    except OSError as error:
        return Outcome(f"the process that sends could not be started: {error.strerror}")
    try:
        return msgspec.json.decode(process.stdout, type=Outcome)
    except msgspec.DecodeError:
        return Outcome(f"the process that sends has ended with status {process.returncode}", may_have_arrived=True)


def child_environment() -> dict[str, str]:
    """The variables of a Python process that makes requests with credentials."""
    variables = {name: value for name, value in os.environ.items() if name.upper() in _PASSED}
    variables["PYTHONPATH"] = os.pathsep.join([str(ROOT), *filter(None, sys.path)])  # a slot has its own packages
    variables["NETRC"] = os.devnull  # or requests would send the passwords in root's ~/.netrc
    paths = ssl.get_default_verify_paths()
    if authorities := paths.cafile or paths.capath:  # the machine's, instead of those that come with requests
        variables["REQUESTS_CA_BUNDLE"] = authorities
    return variables
