"""Sends a request through a second HAProxy on loopback, which is configured and driven like the machine's own.

The one that serves visitors may still run a replaced program, and another route would make it reload.
"""

from __future__ import annotations

import os
import signal
import ssl
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from http import HTTPStatus
from http.client import HTTPException, HTTPSConnection

from argosy_core.rules.ingress.address import Address
from argosy_core.rules.ingress.haproxy.unit import DIRECTORY_VARIABLE, unit_file
from argosy_core.rules.ingress.proxy import Layout, ProxyError, Server, Wanted
from argosy_core.rules.ingress.records import UNIT
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.execution import SEARCH_PATH

from ..machine.interfaces import unused_port
from ..units.credentials import Credentials
from . import requirements
from .driver import Driver
from .files import Files

_ROUTE = "self-test.invalid"
_LOOPBACK = "127.0.0.1"
#: The seconds that HAProxy has to start and to answer, and between two looks at it.
_ANSWER_S = 20.0
_POLL_S = 0.05


def try_route(credentials: Credentials, server: Server | None) -> None:
    """Raise :class:`ProxyError` unless a request over TLS reaches the server, or is refused for lack of one."""
    files = Files(credentials, "ingress-self-test")
    https = Address(_LOOPBACK, unused_port())
    driver = Driver(files, requirements.this_machine(Address(_LOOPBACK, unused_port()), https))
    layout = Layout({_ROUTE: True})
    files.remove()  # A crash may have left them.
    try:
        driver.prepare(Wanted(layout, {}, {}))
        with _started(files) as master:
            _apply(driver, Wanted(layout, {_ROUTE: frozenset([server] if server else [])}, {}), master)
            status = _request(https)
    finally:
        files.remove()
    if status != (HTTPStatus.OK if server else HTTPStatus.SERVICE_UNAVAILABLE):
        raise ProxyError(f"a newly started HAProxy answers a test request with the status {status}")


@contextmanager
def _started(files: Files) -> Iterator[subprocess.Popen[bytes]]:
    environment = {"PATH": SEARCH_PATH, DIRECTORY_VARIABLE: str(files.directory)}
    command = ["setpriv", "--pdeathsig=KILL", *parser.load(UNIT, unit_file(()))[0].exec_start[0].expand(environment)]
    nothing = subprocess.DEVNULL
    with subprocess.Popen(
        command, env=environment, cwd="/", stdin=nothing, stdout=nothing, stderr=nothing, start_new_session=True
    ) as master:
        try:
            yield master
        finally:
            with suppress(ProcessLookupError):
                os.killpg(master.pid, signal.SIGKILL)


def _apply(driver: Driver, wanted: Wanted, master: subprocess.Popen[bytes]) -> None:
    """Add the server at runtime, as soon as the worker listens."""
    deadline = time.monotonic() + _ANSWER_S
    reason = "it does not open its sockets"
    while master.poll() is None:
        try:
            if driver.apply(wanted).is_running:
                return
        except ProxyError as error:
            reason = str(error)
        if time.monotonic() > deadline:
            raise ProxyError(f"a newly started HAProxy cannot be configured: {reason}")
        time.sleep(_POLL_S)
    raise ProxyError(f"a newly started HAProxy has exited with status {master.returncode}")


def _request(address: Address) -> int:
    trusting = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # The certificate is self-signed.
    trusting.check_hostname = False
    trusting.verify_mode = ssl.CERT_NONE
    try:
        with closing(HTTPSConnection(address.host, address.port, timeout=_ANSWER_S, context=trusting)) as connection:
            connection.request("GET", "/", headers={"Host": _ROUTE})
            return connection.getresponse().status
    except (OSError, HTTPException) as error:
        raise ProxyError(f"a newly started HAProxy does not answer a test request: {error}") from None
