"""The real :class:`argosy_core.rules.ingress.proxy.Proxy`.

It runs the blocking driver on a thread, which exists only if needed.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import cached_property, partial
from pathlib import Path

from argosy_core.rules.cluster.firewall_commands import FirewallKind
from argosy_core.rules.ingress.address import Address
from argosy_core.rules.ingress.coalescing import OwnProxy
from argosy_core.rules.ingress.haproxy import config, request_log
from argosy_core.rules.ingress.proxy import Done, Proxy, ProxyError, Server, Wanted
from kernel.util.host_port import is_loopback

from ..machine.firewall import firewall_kind
from ..units.credentials import Credentials
from . import coalescing, logged_requests, requirements, throwaway
from .control import SERVERS, Control, NotRunning
from .driver import Driver
from .files import Files
from .readings import Readings


class HaproxyPort(Proxy):
    """``base`` is the machine's directory.  ``is_local`` says that the whole cluster is on the loopback interface."""

    def __init__(self, base: Path, http: Address, https: Address, is_local: bool = False) -> None:
        self._is_local = is_local
        self._credentials = Credentials(base)
        self._files = Files(self._credentials)
        self._addresses = http, https
        self._figures = Readings()
        self._changes = ThreadPoolExecutor(1, "ingress")
        self._readings = ThreadPoolExecutor(1, "ingress-statistics")  # they must not delay a change

    @cached_property
    def _driver(self) -> Driver:
        return Driver(self._files, requirements.this_machine(*self._addresses))

    @property
    def directory(self) -> str:
        return str(self._files.directory)

    def open_ports(self) -> list[int]:
        return [address.port for address in self._addresses if not address.host]

    def listening_ports(self) -> list[int]:
        return [address.port for address in self._addresses if self._is_local or not is_loopback(address.host)]

    def firewall(self) -> FirewallKind:
        return firewall_kind()

    def is_set_up(self) -> bool:
        return self._files.exist()

    def prepare(self, wanted: Wanted | None, done: Done) -> None:
        self._changes.submit(_run, lambda: self._driver.prepare(wanted), done)

    def apply(self, wanted: Wanted, done: Done) -> None:
        self._changes.submit(_run, lambda: self._driver.apply(wanted), done)

    def statistics(self, routes: tuple[str, ...], done: Done) -> None:
        self._readings.submit(_run, lambda: self._figures.statistics(self._control(), routes), done)

    def traffic(self, routes: tuple[str, ...], done: Done) -> None:
        self._readings.submit(_run, lambda: self._figures.traffic(self._control(), routes), done)

    def accepting(self, routes: tuple[str, ...], done: Done) -> None:
        self._readings.submit(_run, lambda: self._accepting(routes), done)

    def requests(self, search: request_log.Search, routes: tuple[str, ...], done: Done) -> None:
        self._readings.submit(_run, lambda: self._requests(search, routes), done)

    def drawn_hosts(self, proxy: OwnProxy, done: Done) -> None:
        # An instance that hangs must not delay the readings of HAProxy.
        threading.Thread(
            target=_run, args=(lambda: coalescing.drawn_hosts(proxy), done), name="own-proxy", daemon=True
        ).start()

    def try_route(self, server: Server | None, done: Done) -> None:
        work = partial(throwaway.try_route, self._credentials, server)
        threading.Thread(target=_run, args=(work, done), name="ingress-self-test", daemon=True).start()

    def remove(self) -> None:
        self._changes.submit(self._remove)

    def close(self) -> None:
        """End the threads; HAProxy keeps running."""
        for threads in (self._changes, self._readings):
            threads.shutdown(wait=False, cancel_futures=True)

    def _remove(self) -> None:
        self._files.remove()
        vars(self).pop("_driver", None)  # it has the keys, too

    def _control(self) -> Control:
        if not self._files.exist():
            raise NotRunning("HAProxy is not running")
        return Control(self._files.directory)

    def _requests(self, search: request_log.Search, routes: tuple[str, ...]) -> list[request_log.Request]:
        logs = logged_requests.read(self._control(), self._files)
        return request_log.find(logs, search, {config.backend_name(route): route for route in routes})

    def _accepting(self, routes: tuple[str, ...]) -> set[tuple[str, str]]:
        """The status alone proves nothing, because a new server is up before its first check."""
        control = self._control()
        columns = ("svname", "status", "check_status")
        return {
            (route, config.instance_of(server))
            for route in routes
            for server, status, check_status in control.table(SERVERS, columns, config.backend_name(route))
            if status.startswith("UP") and check_status.endswith("OK")
        }


def _run(work: Callable[[], object], done: Done) -> None:
    try:
        result = work()
    except OSError as error:
        done(None, ProxyError(f"HAProxy's files cannot be written: {error}"))
    except Exception as error:
        done(None, error)
    else:
        done(result, None)
