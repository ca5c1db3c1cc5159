"""In a large fleet, real HAProxy checks healthy instances rarely, and still finds dead and recovered ones by itself."""

from __future__ import annotations

import socket
import threading
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from pathlib import Path

import pytest

from argosy.drivers.ingress.workers import CurrentWorker
from argosy.drivers.network.programs import run_program
from argosy_core.rules.ingress.haproxy import config
from argosy_core.rules.ingress.proxy import Server
from argosy_core.rules.unitfile.execution import SEARCH_PATH

from ...waiting import PATIENCE_S, wait_until
from ..network.packets import nft, own_namespace
from ..network.site import missing
from .clients import needs_haproxy
from .driven import Ingress, version_3

pytestmark = [needs_haproxy, pytest.mark.skipif(bool(missing()), reason=missing())]
ROUTE = "shop.test"


class Instance:
    """Answers one request on each connection, so that HAProxy keeps none open."""

    def __init__(self) -> None:
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        self._thread = threading.Thread(target=self._serve, daemon=True)
        self._thread.start()

    def _serve(self) -> None:
        with suppress(OSError), self._listener:
            while True:
                with self._listener.accept()[0] as connection, suppress(ConnectionError):
                    connection.recv(4096)
                    connection.sendall(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")

    def close(self) -> None:
        with suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._thread.join(PATIENCE_S)


def attempts(instance: str) -> int:
    """Return the number of attempts to connect to an instance."""
    return int(nft(f"list counter ip faults {instance}").partition("packets")[2].split()[0])


def is_dropped_after_a_request(ingress: Ingress) -> bool:
    with closing(HTTPConnection("127.0.0.1", ingress.http, timeout=PATIENCE_S)) as connection:
        connection.request("GET", "/", headers={"Host": ROUTE})
        assert connection.getresponse().status == 204
    return ingress.statistics().routes[ROUTE].servers_up == 1


@pytest.mark.parametrize(("version", "is_added_at_runtime"), [(2, False), (2, True), (3, True)])
def test_only_visitors_and_failures_cause_checks(
    tmp_path: Path, monkeypatch, version: int, is_added_at_runtime: bool
) -> None:
    monkeypatch.setattr(config, "ROUTE_CHECKS_PER_S", 0.0001)  # No regular check is due during the test.
    search_path = version_3() if version == 3 else SEARCH_PATH
    with own_namespace(), ExitStack() as stack:
        run_program(["ip", "link", "set", "lo", "up"])
        ingress = Ingress(tmp_path, stack, search_path)
        ingress.shares_checks = True
        if is_added_at_runtime:
            ingress.route(ROUTE)
        instances = {name: stack.enter_context(closing(Instance())) for name in ("steady", "failing")}
        ingress.routes[ROUTE] = False
        ingress.servers[ROUTE] = frozenset(Server(name, "127.0.0.1", one.port) for name, one in instances.items())
        ingress.apply()  # Nothing is applied from here on, as without a quorum.
        wait_until("the first checks", lambda: ingress.accepting(ROUTE) == instances.keys())
        port = instances["failing"].port
        nft(
            "table ip faults { chain in { type filter hook input priority 0; }; counter steady {}; counter failing {}; }"
        )
        for name, one in instances.items():
            nft(f"add rule ip faults in tcp dport {one.port} tcp flags == syn counter name {name}")
        nft("add chain ip faults cut { type filter hook input priority 1; }")
        for fault in ("reject with tcp reset", "drop"):
            nft(f"add rule ip faults cut tcp dport {port} {fault}")
            wait_until("the instance is dropped", lambda: is_dropped_after_a_request(ingress))
            nft("reset counters")
            wait_until("further checks of it", lambda: attempts("failing") >= 3)
            assert attempts("steady") == 0
            nft("flush chain ip faults cut")
            wait_until("the instance is readmitted", lambda: ingress.accepting(ROUTE) == instances.keys())


def test_a_replacement_at_the_same_address_does_not_inherit_a_passed_check(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(config, "ROUTE_CHECKS_PER_S", 0.0001)
    with ExitStack() as stack:
        ingress = Ingress(tmp_path, stack)
        ingress.shares_checks = True
        ingress.route(ROUTE)
        instance = stack.enter_context(closing(Instance()))
        servers = ingress.servers[ROUTE] = frozenset({Server("web", "127.0.0.1", instance.port)})
        ingress.apply()
        wait_until("the first check", lambda: ingress.accepting(ROUTE))
        monkeypatch.setattr(CurrentWorker, "collect", lambda *_: set())  # The drained server is not deleted in time.
        ingress.route(ROUTE)
        instance.close()
        ingress.servers[ROUTE] = servers
        ingress.apply()
        assert not ingress.accepting(ROUTE)


def test_the_last_instance_is_checked_at_once_when_its_machine_loses_its_lease(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(config, "ROUTE_CHECKS_PER_S", 0.0001)
    with ExitStack() as stack:
        ingress = Ingress(tmp_path, stack)
        ingress.shares_checks = True
        ingress.route(ROUTE, "web")
        wait_until("the first check", lambda: ingress.accepting(ROUTE))
        (server,) = ingress.servers[ROUTE]
        for is_lost in (True, False, True):
            ingress.servers[ROUTE] = frozenset({server._replace(is_lost=is_lost)})
            ingress.apply()
            wait_until("the instance is used", lambda: ingress.statistics().routes[ROUTE].servers_up == 1)
