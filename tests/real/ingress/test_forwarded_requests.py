"""Real HAProxy, 2.6 and 3, with curl and Chromium: a forwarded request runs once, and may finish."""

from __future__ import annotations

import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count
from pathlib import Path

import pytest

from argosy.drivers.ingress import workers
from argosy.drivers.ingress.control import SERVERS, Control
from argosy.drivers.machine.interfaces import unused_port
from argosy_core.rules.ingress.haproxy import config
from argosy_core.rules.ingress.proxy import Server
from argosy_core.rules.unitfile.execution import SEARCH_PATH
from argosy_core.rules.unitfile.ingress.route_options import RouteOptions

from ...browser import chromium
from ...waiting import PATIENCE_S, wait_until
from .clients import get, needs_haproxy
from .driven import Ingress, version_3

pytestmark = needs_haproxy
_NUMBERS = count()


class Shop(ThreadingHTTPServer):
    """A route's only instance.  It answers a GET at once, and a POST when the test says so."""

    request_queue_size = 1

    def __init__(self, ingress: Ingress, stack: ExitStack) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.ingress = ingress
        self.stack = stack
        self.name = f"shop{next(_NUMBERS)}"
        self.host = f"{self.name}.test"
        self.orders: list[socket.socket] = []
        self.may_answer = threading.Event()
        self.successor = ingress.backend(f"after-{self.name}")
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        ingress.routes[self.host] = False
        ingress.servers[self.host] = frozenset({Server(self.name, "127.0.0.1", self.server_port)})
        ingress.apply()

    def handle_error(self, *_: object) -> None:
        """Connections break on purpose."""

    def replace_during_order(self) -> None:
        """Give the route to another instance, once this one is working on a POST."""
        wait_until("the order", lambda: self.orders)
        self.ingress.route(self.host, self.successor.name)

    def go_silent(self) -> None:
        """Fill the backlog, so that new connections get no answer, as from a dead machine."""
        self.shutdown()
        for _ in range(3):
            filler = self.stack.enter_context(socket.socket())
            filler.setblocking(False)
            filler.connect_ex(self.server_address)

    def down_s(self) -> int:
        """Let the driver act, and return for how long HAProxy's checks have been failing."""
        self.ingress.apply()
        control = Control(Path(self.ingress.port.directory))
        rows = control.table(SERVERS, ("status", "lastchg"), config.backend_name(self.host))
        return max((int(seconds) for status, seconds in rows if status.startswith("DOWN")), default=0)


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Shop

    def do_GET(self) -> None:
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nContent-Length: 0\r\n\r\n")

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.server.orders.append(self.connection)
        self.server.may_answer.wait()
        self.do_GET()


def curl_command(shop: Shop, version: str) -> list[str]:
    """Load a page, and order on the same connection: clients repeat requests only on a used one."""
    common = ["-sk", f"--http{version}", "--noproxy", "*", "--connect-to", f"::127.0.0.1:{shop.ingress.https}"]
    common += ["-o", "/dev/null", f"https://{shop.host}/"]
    return ["curl", *common, "--next", *common, "-d", "order", "-w", "%{http_version} %{http_code}"]


def with_curl(shop: Shop, version: str) -> int:
    done = subprocess.run(curl_command(shop, version), capture_output=True, text=True, timeout=PATIENCE_S, check=True)
    used, status = done.stdout.split()
    assert used == version
    return int(status)


def with_chromium(shop: Shop, version: str) -> int:
    scheme, port = ("https", shop.ingress.https) if version == "2" else ("http", shop.ingress.http)
    with chromium({shop.host: "127.0.0.1"}) as browser:
        page = browser.new_page(ignore_https_errors=True)
        page.goto(f"{scheme}://{shop.host}:{port}/", timeout=PATIENCE_S * 1000)
        assert page.evaluate("performance.getEntriesByType('navigation')[0].nextHopProtocol").endswith(version)
        return int(page.evaluate("fetch('/', {method: 'POST', body: 'order'}).then(response => response.status)"))


Order = Callable[[Shop, str], int]
each_version = pytest.mark.parametrize("version", ["1.1", "2"])
each_client = pytest.mark.parametrize("order", [with_curl, with_chromium])


@pytest.fixture(
    scope="module",
    params=[
        "installed",
        pytest.param("3", marks=pytest.mark.thorough("It repeats the test with HAProxy 3, which must be downloaded.")),
    ],
)
def ingress(tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest) -> Iterator[Ingress]:
    with ExitStack() as stack:
        yield Ingress(tmp_path_factory.mktemp("haproxy"), stack, version_3() if request.param == "3" else SEARCH_PATH)


@pytest.fixture
def shop(ingress: Ingress, monkeypatch: pytest.MonkeyPatch) -> Iterator[Shop]:
    monkeypatch.setattr(workers, "UNREACHABLE_S", 0)
    with ExitStack() as stack:
        made = stack.enter_context(Shop(ingress, stack))
        yield made
        made.may_answer.set()
        made.shutdown()


@pytest.fixture
def threads() -> Iterator[ThreadPoolExecutor]:
    """Tests name this before ``shop``, whose end lets a waiting client go."""
    with ThreadPoolExecutor(1) as made:
        yield made


@each_version
@each_client
def test_a_post_is_not_repeated_if_its_instance_crashes(
    threads: ThreadPoolExecutor, shop: Shop, order: Order, version: str
) -> None:
    status = threads.submit(order, shop, version)
    shop.replace_during_order()
    shop.orders[0].shutdown(socket.SHUT_RDWR)
    assert status.result(PATIENCE_S) == 502
    assert b"order" not in shop.successor.bodies
    [logged] = wait_until("the log", lambda: shop.ingress.requests(route=shop.host, status="502"))
    assert (logged.method, logged.client, logged.instance) == ("POST", "127.0.0.1", f"127.0.0.1:{shop.server_port}")


@each_version
@each_client
def test_a_post_is_not_repeated_if_its_machine_is_lost(
    threads: ThreadPoolExecutor, shop: Shop, order: Order, version: str
) -> None:
    status = threads.submit(order, shop, version)
    shop.replace_during_order()
    shop.go_silent()
    wait_until("the request to be ended", lambda: shop.ingress.apply() and status.done())
    assert status.result() == 502
    assert b"order" not in shop.successor.bodies
    assert [one.method for one in shop.ingress.requests(route=shop.host) if one.reason].count("POST") == 1


@each_version
@each_client
def test_a_post_finishes_although_its_stopping_instance_accepts_no_more(
    threads: ThreadPoolExecutor, shop: Shop, order: Order, version: str
) -> None:
    status = threads.submit(order, shop, version)
    shop.replace_during_order()
    shop.ingress.signaled.add(shop.name)
    shop.ingress.apply()
    shop.ingress.signaled.remove(shop.name)  # The host forgets a stop long before a grace period may end.
    shop.go_silent()
    wait_until("the checks to fail", lambda: status.done() or shop.down_s() >= 1)
    shop.may_answer.set()
    assert status.result(PATIENCE_S) == 200
    assert b"order" not in shop.successor.bodies


def test_a_refusing_instance_is_not_lost_while_a_check_is_in_progress(
    threads: ThreadPoolExecutor, shop: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    """That moment is too short to wait for, so HAProxy's answers are changed to what it says then."""
    status = threads.submit(with_curl, shop, "2")
    shop.replace_during_order()
    shop.shutdown()
    shop.socket.close()
    wait_until("the checks to fail", lambda: status.done() or shop.down_s() >= 1)
    ask = Control.ask
    monkeypatch.setattr(
        Control, "ask", lambda *given: ask(*given).replace(",L4CON,", ",* L4CON,").replace("Connection refused", "")
    )
    shop.ingress.apply()
    shop.may_answer.set()
    assert status.result(PATIENCE_S) == 200
    assert not shop.successor.bodies


@each_version
def test_abort_on_close_tells_the_instance_that_the_client_has_left(shop: Shop, version: str) -> None:
    shop.ingress.options[shop.host] = RouteOptions(aborts_on_close=True)
    shop.ingress.apply()
    with subprocess.Popen(curl_command(shop, version)) as client:
        [connection] = wait_until("the order", lambda: shop.orders)
        client.terminate()
    connection.settimeout(PATIENCE_S)
    with suppress(ConnectionResetError):
        assert connection.recv(1) == b""


def test_by_default_a_client_that_has_closed_its_side_gets_its_answer(shop: Shop) -> None:
    shop.ingress.options["neighbor.test"] = RouteOptions(aborts_on_close=True)
    shop.ingress.route("neighbor.test")
    with socket.create_connection(("127.0.0.1", shop.ingress.http), PATIENCE_S) as client:
        client.sendall(f"POST / HTTP/1.1\r\nHost: {shop.host}\r\nContent-Length: 0\r\n\r\n".encode())
        client.shutdown(socket.SHUT_WR)
        wait_until("the order", lambda: shop.orders)
        shop.may_answer.set()
        assert client.recv(12) == b"HTTP/1.1 200"


@pytest.mark.slow("It adds little to the merge check.")
def test_a_port_counts_as_open_only_after_a_check_has_connected(ingress: Ingress) -> None:
    port = unused_port()
    ingress.route("late.test")
    ingress.servers["late.test"] = frozenset({Server("late", "127.0.0.1", port)})
    ingress.apply()
    assert not ingress.accepting("late.test")
    ingress.backend("late", port)
    wait_until("the check", lambda: ingress.accepting("late.test") == {"late"})
    assert get(ingress.http, "late.test").status == 200


def test_each_response_counts_once_among_the_response_times(threads: ThreadPoolExecutor, shop: Shop) -> None:
    began = time.monotonic()
    status = threads.submit(with_curl, shop, "2")
    wait_until("the order", lambda: shop.orders)
    time.sleep(0.3)  # This is the response time that is measured.
    shop.may_answer.set()
    assert status.result(PATIENCE_S) == 200
    taken_s = time.monotonic() - began
    buckets = dict(shop.ingress.statistics().times[shop.host].cumulative())
    assert buckets["0.25"] <= 1
    assert {number for bound, number in buckets.items() if float(bound) > taken_s} == {2}
