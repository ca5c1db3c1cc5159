"""The options of routes, wildcards and TCP ports, on HAProxy 2.6 and 3 without a cluster."""

from __future__ import annotations

import base64
import json
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection, HTTPMessage
from pathlib import Path
from typing import Any, NamedTuple

import bcrypt
import grpc
import pytest

from argosy.drivers.ingress import driver, tcp_ports, trial
from argosy.drivers.ingress.control import SERVERS, Control
from argosy.drivers.machine.interfaces import unused_port
from argosy_core.rules.ingress.front import Front
from argosy_core.rules.ingress.haproxy import config, route_rules
from argosy_core.rules.ingress.haproxy.listeners import READY_PATH
from argosy_core.rules.ingress.haproxy.unit import CONFIG
from argosy_core.rules.ingress.maintenance_page import DEFAULT_HTML, PAGE_BYTES_MAX, MaintenancePage
from argosy_core.rules.ingress.proxy import Applied, Server
from argosy_core.rules.unitfile.ingress import routes
from argosy_core.rules.unitfile.ingress.passwords import Users, users_in
from argosy_core.rules.unitfile.ingress.routes import Tls

from ...waiting import PATIENCE_S, wait_until
from .clients import Traffic, finish, get, hold, needs_haproxy
from .driven import Ingress, version_3
from .test_haproxy import bundle, trust

pytestmark = [needs_haproxy, pytest.mark.slow("It checks against HAProxy itself, and needs no cluster.")]
OTHER = "127.0.0.9"


@pytest.fixture(
    scope="module",
    params=[
        "installed",
        pytest.param("3", marks=pytest.mark.thorough("It repeats the test with HAProxy 3, which must be downloaded.")),
    ],
)
def ingress(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ingress]:
    with ExitStack() as stack, pytest.MonkeyPatch.context() as patch:
        patch.setattr(driver, "RELOAD_GAP_S", 0.0)
        patch.setattr(driver, "FAILED_RELOAD_GAP_S", 0.0)
        if request.param == "3":
            patch.setattr(trial, "SEARCH_PATH", version_3())
        yield Ingress(tmp_path_factory.mktemp("haproxy"), stack, trial.SEARCH_PATH)


def serve(ingress: Ingress, text: str, *instances: str) -> Applied:
    route = routes.parse(text)
    ingress.options[route.name] = route.options
    return ingress.route(route.name, *instances, tls=route.tls is Tls.INTERNAL)


class Answer(NamedTuple):
    status: int
    headers: HTTPMessage
    seen: Any


def ask(port: int, location: str, source: str = "127.0.0.1", **headers: str) -> Answer:
    host, _, path = location.partition("/")
    with closing(HTTPConnection("127.0.0.1", port, PATIENCE_S, (source, 0))) as connection:
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        connection.request("GET", f"/{path}", headers={"Host": host, **named})
        response = connection.getresponse()
        return Answer(response.status, response.headers, json.load(response) if response.status == 200 else None)


def users(password: str) -> Users:
    return users_in(b"ann:" + bcrypt.hashpw(password.encode(), bcrypt.gensalt(4)).replace(b"$2b$", b"$2y$"))


def login(password: str) -> str:
    return "Basic " + base64.b64encode(f"ann:{password}".encode()).decode()


def await_held(ingress: Ingress, route: str) -> None:
    control, backend = Control(Path(ingress.port.directory)), config.backend_name(route)
    wait_until("a held request", lambda: [config.HOLD, "1"] in control.table(SERVERS, ("svname", "scur"), backend))


def test_a_redirect_keeps_path_and_query_and_needs_no_instance(ingress: Ingress) -> None:
    serve(ingress, "www.moved.test,redirect=moved.test,hsts")
    serve(ingress, "moved.test/blog,strip-prefix,redirect=https://blog.test/archive/")
    status, headers, _ = ask(ingress.http, "www.moved.test:8001/a%20b?c=d")
    assert (status, headers["Location"]) == (308, "http://moved.test:8001/a%20b?c=d")
    assert headers["Strict-Transport-Security"] == "max-age=31536000"
    assert get(ingress.https, "www.moved.test", tls=True).location == "https://moved.test/"
    assert get(ingress.http, "moved.test/blog/1?x").location == "https://blog.test/archive/1?x"


def test_the_value_of_a_header_stays_text(ingress: Ingress) -> None:
    values = ["%[env(PATH)] ${PATH} %ci 100% # if TRUE", "".join(map(chr, range(33, 127))), "if", "\\x41\\", "x" * 1700]
    words = [f"header=X-{number}:{value}" for number, value in enumerate(values)]
    assert not serve(ingress, routes.joined(["headers.test", *words]), "headers").problem
    headers = ask(ingress.http, "headers.test").headers
    assert [headers[f"X-{number}"] for number in range(len(values))] == values
    serve(ingress, "headers.test,header=Content-Type:")
    assert "Content-Type" not in ask(ingress.http, "headers.test").headers


def test_only_allowed_addresses_are_served(ingress: Ingress) -> None:
    serve(ingress, "office.test,allow=127.0.0.8/30,allow=2001:db8::/32", "office")
    assert ask(ingress.http, "office.test", OTHER).status == 200
    assert ask(ingress.http, "office.test", X_Forwarded_For=OTHER).status == 403
    (logged,) = wait_until("the log", lambda: ingress.requests(route="office.test", status="403"))
    assert "does not allow this address" in logged.reason
    ingress.front = Front(trusted_proxies=("127.0.0.10/32",))
    ingress.apply()
    for visitor, status in {OTHER: 200, "2001:db8::1": 200, "192.0.2.1": 403, f"{OTHER}, 192.0.2.1": 403}.items():
        assert ask(ingress.http, "office.test", "127.0.0.10", X_Forwarded_For=visitor).status == status


def test_the_rate_is_limited_for_each_address(ingress: Ingress) -> None:
    serve(ingress, "rate.test,rate=3/h", "rate")
    assert [ask(ingress.http, "rate.test", X_Forwarded_Held_Since="1").status for _ in range(4)] == [200, 200, 200, 429]
    assert ask(ingress.http, "rate.test", OTHER).status == 200


def test_a_visitor_behind_a_proxy_gets_neither_its_rights_nor_those_of_the_previous_visitor(ingress: Ingress) -> None:
    ingress.front = Front(trusted_proxies=("127.0.0.10/32",))
    serve(ingress, "lan.test,allow=127.0.0.0/8", "office")
    strangers = ["192.0.2.1", "192.0.2.1:5000", "[2001:db8::1]:5000", f"{OTHER}, unknown", "unknown, 127.0.0.10"]
    expected = {OTHER: 200, **dict.fromkeys(strangers, 403), f"unknown, {OTHER}": 200, f"::ffff:{OTHER}": 200}
    found = {}
    with closing(HTTPConnection("127.0.0.1", ingress.http, PATIENCE_S, ("127.0.0.10", 0))) as proxy:
        for visitor in expected:
            proxy.request("GET", "/", headers={"Host": "lan.test", "X-Forwarded-For": visitor})
            response = proxy.getresponse()
            found[visitor], _ = response.status, response.read()
    assert found == expected


def test_each_visitor_behind_a_proxy_has_its_own_rate(ingress: Ingress) -> None:
    ingress.front = Front(trusted_proxies=("127.0.0.10/32",))
    serve(ingress, "each.test,rate=1/h", "rate")
    expected = dict.fromkeys(["192.0.2.1", "::ffff:192.0.2.2", "::ffff:192.0.2.3", "2001:db8::1", "2001:db8:1::"], 200)
    expected |= dict.fromkeys(["192.0.2.2", "2001:db8::2"], 429)
    found = {one: ask(ingress.http, "each.test", "127.0.0.10", X_Forwarded_For=one).status for one in expected}
    assert found == expected


def test_a_tcp_port_judges_the_visitor_behind_a_proxy(ingress: Ingress) -> None:
    def answer(visitor: str) -> bytes:
        client = socket.create_connection(("127.0.0.1", port), PATIENCE_S, ("127.0.0.11", 0))
        with client, suppress(ConnectionError):
            client.sendall(f"PROXY TCP4 {visitor} 127.0.0.1 5000 22\r\nGET / HTTP/1.0\r\n\r\n".encode())
            return client.recv(12)
        return b""

    port, ingress.front = unused_port(), Front(proxy_protocol=("127.0.0.11/32",))
    serve(ingress, f"tcp:{port},allow=127.0.0.0/8", "office")
    assert [answer("192.0.2.1"), answer(OTHER), get(port, "any").status] == [b"", b"HTTP/1.1 200", 200]


def test_passwords_are_checked_changed_and_not_guessed(ingress: Ingress) -> None:
    def status(password: str, host: str = "staff.test", source: str = "127.0.0.1") -> int:
        return ask(ingress.http, host, source, Authorization=login(password)).status

    serve(ingress, "staff.test,password-secret=staff", "staff")
    assert status("one") == 503
    ingress.users |= {"staff": users("one"), "board": users("two")}
    serve(ingress, "board.test,password-secret=board", "staff")
    assert ask(ingress.http, "staff.test").headers["WWW-Authenticate"].startswith('Basic realm="staff.test"')
    with closing(HTTPConnection("127.0.0.1", ingress.http, PATIENCE_S)) as connection:
        preflight = {"Host": "staff.test", "Origin": "http://other.test", "Access-Control-Request-Method": "PUT"}
        connection.request("OPTIONS", "/", headers=preflight)
        assert connection.getresponse().status == 401
    assert [status("one"), status("one"), status("two"), status("two")] == [200, 200, 401, 401]
    assert [status("one", "board.test"), status("two", "board.test")] == [401, 200]
    assert status("one", source=OTHER) == 200
    wait_until("a limit to wrong passwords", lambda: status("wrong", source=OTHER) == 429)
    assert status("two", "board.test", OTHER) == 429  # a right guess, which another address has used
    assert [status("one", source=OTHER), status("wrong")] == [200, 401]
    ingress.users["staff"] = users("three")
    ingress.apply()
    assert [status("one"), status("three")] == [401, 200]


def test_no_spelling_leads_to_a_protected_path_by_an_open_route(ingress: Ingress) -> None:
    for route in ("wiki.test", f"wiki.test/admin,allow={OTHER}", "wiki.test/admin/logo"):
        serve(ingress, route, "wiki")
    ambiguous = (
        r"/admin %61dmin ADMIN/x a/../admin ./admin a/%2e%2E/admin admin;x admin%2fx \admin a/..;/admin admin%00"
    )
    expected = dict.fromkeys([*ambiguous.split(), "admin/logo/..", "admin%zz", "%5cadmin", ";a%2Fb/admin"], 400)
    expected |= dict.fromkeys(["admin", "admin/x?y"], 403)
    expected |= dict.fromkeys(["", "administer", "a//b%2Fc;d?e=/../admin", "admin/logo/1", "%C3%A4..", "a%25"], 200)
    assert {path: ask(ingress.http, f"wiki.test/{path}").status for path in expected} == expected
    assert ask(ingress.http, "wiki.test/admin/x", OTHER).status == 200
    assert [ask(ingress.http, one).status for one in ("WIKI.test.:80/admin", "wiki.test:1@office.test")] == [403, 400]


def test_a_prefix_is_stripped(ingress: Ingress) -> None:
    serve(ingress, "strip.test/v1.0,strip-prefix", "strip")
    for path, rest in {"": "/", "/": "/", "?a": "/?a", "/v1.0/b%20?c": "/v1.0/b%20?c"}.items():
        seen = get(ingress.http, f"strip.test/v1.0{path}", X_Forwarded_Prefix="/other").seen
        assert (seen["path"], seen["headers"]["x-forwarded-prefix"]) == (rest, ["/v1.0"])


def test_a_browser_gets_the_slash_that_relative_links_need(ingress: Ingress) -> None:
    serve(ingress, "slash.test/tool,strip-prefix", "slash")
    page = "text/html,application/xhtml+xml,*/*;q=0.8"
    for query in ("", "?a=b%20c"):
        status, headers, _ = ask(ingress.http, f"slash.test/tool{query}", Accept=page)
        assert (status, headers["Location"]) == (307, f"/tool/{query}")
        assert get(ingress.http, f"slash.test/tool/{query}", Accept=page).seen["path"] == f"/{query}"
    assert get(ingress.http, "slash.test/tool", Accept="*/*").seen["path"] == "/"


@pytest.mark.parametrize("is_reloaded", [False, True])
def test_a_held_request_is_stripped_and_counted_once(ingress: Ingress, is_reloaded: bool) -> None:
    name = f"*.held{int(is_reloaded)}.test/api"
    ingress.held.add(name)
    ingress.users["held"] = users("one")
    serve(ingress, f"{name},strip-prefix,sticky,rate=1/h,allow={OTHER},password-secret=held")
    with ThreadPoolExecutor() as pool:
        answer = pool.submit(ask, ingress.http, f"a{name[1:]}/api/x?y", OTHER, Authorization=login("one"))
        await_held(ingress, name)
        if is_reloaded:
            ingress.route("reload.test")
        ingress.route(name, "held")
        status, headers, seen = answer.result()
    assert (status, seen["path"], len(headers.get_all("Set-Cookie", []))) == (200, "/api/x?y", 1)


def test_a_session_stays_with_its_instance_until_that_is_withdrawn(ingress: Ingress) -> None:
    def names() -> set[str]:
        return {ask(ingress.http, "cart.test", Cookie=cookie).seen["name"] for _ in range(4)}

    serve(ingress, "cart.test,sticky")
    ingress.route("cart.test", "first")
    cookie = ask(ingress.http, "cart.test").headers["Set-Cookie"].partition(";")[0]
    request = hold(ingress.http, "cart.test")
    ingress.route("cart.test", "first", "second")
    assert names() == {"first"} and "Set-Cookie" not in ask(ingress.http, "cart.test", Cookie=cookie).headers
    assert ingress.route("cart.test", "second").busy == {"first"}
    assert names() == {"second"} and "=second:" in ask(ingress.http, "cart.test", Cookie=cookie).headers["Set-Cookie"]
    ingress.route("cart.test", "first", "second")
    assert names() == {finish(request)}
    ingress.backend("first").shutdown()
    ingress.backend("first").server_close()
    assert names() == {"second"}


def test_a_silent_instance_is_given_up_after_the_timeout(ingress: Ingress) -> None:
    serve(ingress, "slow.test,timeout=1s")
    with socket.create_server(("127.0.0.1", 0)) as silent:
        ingress.servers["slow.test"] = frozenset({Server("silent", *silent.getsockname())})
        ingress.apply()
        assert get(ingress.http, "slow.test").status == 504


def test_grpc_streams_and_statuses_pass_also_after_a_wait(ingress: Ingress) -> None:
    def echo(messages: Iterator[bytes], context: grpc.ServicerContext) -> Iterator[bytes]:
        yield from messages
        context.set_trailing_metadata((("served-by", "echo"),))

    server = grpc.server(ThreadPoolExecutor(2))
    handlers = {"Echo": grpc.stream_stream_rpc_method_handler(echo)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("test", handlers)])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    ingress.certificates["rpc.test"] = pem = bundle("rpc.test")
    ingress.held.add("rpc.test")
    serve(ingress, "rpc.test,tls=internal,protocol=h2c")
    options = [("grpc.ssl_target_name_override", "rpc.test"), ("grpc.enable_http_proxy", 0)]
    credentials = grpc.ssl_channel_credentials(trust(pem).encode())
    with ExitStack() as stack, grpc.secure_channel(f"127.0.0.1:{ingress.https}", credentials, options) as channel:
        stack.callback(server.stop, 0)
        call = channel.stream_stream("/test/Echo")(iter([b"a", b"b"]), timeout=PATIENCE_S)
        await_held(ingress, "rpc.test")
        ingress.servers["rpc.test"] = frozenset({Server("rpc", "127.0.0.1", port, protocol="h2c")})
        ingress.apply()
        assert (list(call), dict(call.trailing_metadata())) == ([b"a", b"b"], {"served-by": "echo"})
        missing = channel.unary_unary("/test/Missing").future(b"", timeout=PATIENCE_S)
        assert missing.code() is grpc.StatusCode.UNIMPLEMENTED


def test_a_wildcard_takes_one_label_and_no_name_of_another_route(ingress: Ingress) -> None:
    ingress.certificates |= {host: bundle(host) for host in ("*.apps.test", "own.apps.test")}
    for route, instance in {"*.apps.test": "any", "*.apps.test/x": "x", "own.apps.test": "own"}.items():
        serve(ingress, f"{route},tls=internal", instance)
    serve(ingress, "part.apps.test/api,tls=internal", "part")
    wild, own = (trust(ingress.certificates[host]) for host in ("*.apps.test", "own.apps.test"))
    assert [get(ingress.https, one, True, wild).seen["name"] for one in ("a.apps.test", "B.apps.test/x")] == [
        "any",
        "x",
    ]
    assert get(ingress.https, "own.apps.test/x", True, own).seen["name"] == "own"
    assert {get(ingress.https, one, True).status for one in ("apps.test", "a.b.apps.test", "part.apps.test/x")} == {404}
    assert get(ingress.http, "a.apps.test").location.startswith("https://a.apps.test")


def test_a_tcp_port_follows_its_service_and_keeps_others_out(ingress: Ingress) -> None:
    port = unused_port()
    reloads = serve(ingress, f"tcp:{port},allow=127.0.0.1,rate=3/h", "git1").reloads
    assert "x-forwarded-for" not in get(port, "any").seen["headers"]
    with pytest.raises(ConnectionError):
        ask(port, "any", OTHER)
    connection, applied = hold(port, "any"), ingress.route(f"tcp:{port}", "git2")
    assert (applied.reloads, applied.busy, finish(connection)) == (reloads, frozenset(), "git1")
    assert get(port, "any").seen["name"] == "git2"
    with pytest.raises(ConnectionError):
        get(port, "any")
    ingress.restart_host()
    assert (ingress.apply().reloads, ingress.statistics().routes[f"tcp:{port}"].servers_up) == (reloads, 1)


def test_a_server_that_speaks_first_learns_the_address_by_the_proxy_protocol(ingress: Ingress) -> None:
    def is_visitor() -> bool:
        with mail.accept()[0] as connection:
            return connection.recv(100)[16:20] == socket.inet_aton(OTHER) and connection.send(b"220") > 0

    port = unused_port()
    serve(ingress, f"tcp:{port},protocol=proxy")
    with socket.create_server(("127.0.0.1", 0)) as mail:
        mail.settimeout(PATIENCE_S)
        ingress.servers[f"tcp:{port}"] = frozenset({Server("mail", *mail.getsockname(), protocol="proxy")})
        ingress.apply()
        with socket.create_connection(("127.0.0.1", port), PATIENCE_S, (OTHER, 0)) as client:
            wait_until("a connection that is no check", is_visitor)
            assert client.recv(3) == b"220"


def test_a_port_in_use_delays_no_other_route(ingress: Ingress, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tcp_ports, "LOOK_S", 0.0)
    monkeypatch.setattr(tcp_ports, "FREE_S", 3600.0)
    with socket.create_server(("127.0.0.1", port := unused_port())):
        with pytest.MonkeyPatch.context() as earlier:  # 0.3.0 gives the route a backend, and opens no port
            for module in (config, tcp_ports):
                earlier.setattr(module, "tcp_port", lambda _: 0)
            serve(ingress, f"tcp:{port}", "late")
        assert f"port {port} is in use" in serve(ingress, "beside.test", "late").problem
        assert get(ingress.http, "beside.test").status == 200
    assert ingress.apply().problem  # its program may be restarting
    monkeypatch.setattr(tcp_ports, "FREE_S", 0.0)
    assert not ingress.apply().problem and get(port, "any").seen["name"] == "late"


def test_an_instance_gets_nothing_until_its_protection_is_published(ingress: Ingress) -> None:
    ingress.required["early"] = frozenset({("early.test/admin", "allow")})
    for route in ("early.test", "early.test/admin"):
        serve(ingress, route, "early")
        assert get(ingress.http, "early.test/admin").status == 503
    serve(ingress, f"early.test/admin,allow={OTHER}", "early")
    assert [get(ingress.http, one).status for one in ("early.test", "early.test/admin")] == [200, 403]


def test_changing_a_protection_fails_no_request(ingress: Ingress, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(driver, "RELOAD_GAP_S", 0.2)
    serve(ingress, "steady.test", "steady")
    with Traffic("steady.test", ingress.http) as traffic:
        for bits in (8, 16, 24):
            serve(ingress, f"steady.test,allow=127.0.0.0/{bits}", "steady")
        traffic.await_more()
    assert not traffic.failures


@pytest.mark.parametrize("is_foreseen", [True, False])
def test_a_rejected_configuration_replaces_nothing_and_closes_what_it_would_protect(
    ingress: Ingress, is_foreseen: bool
) -> None:
    counter = route_rules._counter
    serve(ingress, "kept.test", "kept")
    serve(ingress, "closed.test", "closed")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(
            route_rules, "_counter", lambda count, seconds: ["nonsense"] * (count == 77) + [*counter(count, seconds)]
        )
        patch.setattr(driver, "SAVE_AFTER_S", 0.0)
        if not is_foreseen:
            patch.setattr(trial, "objection", lambda *_: "")
        assert "keeps the old routes" in serve(ingress, "closed.test,rate=77/s", "closed").problem
        ingress.route("kept.test", "successor")
        assert (get(ingress.http, "kept.test").seen["name"], get(ingress.http, "closed.test").status) == (
            "successor",
            503,
        )
        saved = Path(ingress.port.directory, CONFIG).read_text()
        assert "nonsense" not in saved and "server closed:" not in saved and "server successor:" in saved
    assert not ingress.apply().problem and get(ingress.http, "closed.test").status == 200


def test_a_route_in_maintenance_answers_with_its_page_and_affects_nothing_else(ingress: Ingress) -> None:
    ingress.thumbprint = "thumb"
    ingress.route("closed.test", "closed", tls=True)
    ingress.route("open.test", "open")
    serve(ingress, "private.closed.test,allow=127.0.0.1,header=X-Site:shop", "closed")
    html = "<p>\"'%[src] $HOME # \\x00 }\r\n\n  http-request deny"
    html += "é" * ((PAGE_BYTES_MAX - len(html)) // 2)
    ingress.maintenance = {"closed.test": MaintenancePage(html, 600), "private.closed.test": MaintenancePage()}
    assert not ingress.apply().problem
    assert get(ingress.https, "closed.test/edit", tls=True)[:2] == (503, html)
    assert get(ingress.http, "private.closed.test")[:2] == (503, DEFAULT_HTML)
    headers = ask(ingress.http, "private.closed.test").headers
    assert (headers["Retry-After"], headers["Cache-Control"], headers["X-Site"]) == ("60", "no-store", "shop")
    assert headers["Content-Type"] == "text/html; charset=utf-8"
    assert ask(ingress.http, "private.closed.test", OTHER).status == 403
    assert get(ingress.http, "closed.test/.well-known/acme-challenge/token")[:2] == (200, "token.thumb")
    assert get(ingress.http, f"private.closed.test{READY_PATH}").status == 200
    assert get(ingress.http, "open.test").seen["name"] == "open"
    wait_until("the log", lambda: any("in maintenance" in request.reason for request in ingress.requests()))
    ingress.maintenance = {}
    ingress.apply()
    assert get(ingress.https, "closed.test", tls=True).seen["name"] == "closed"


def test_a_request_that_waits_for_an_instance_gets_the_maintenance_page(ingress: Ingress) -> None:
    ingress.held.add("late.test")
    ingress.route("late.test")
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(get, ingress.http, "late.test")
        await_held(ingress, "late.test")
        ingress.maintenance = {"late.test": MaintenancePage()}
        ingress.apply()
        assert waiting.result()[:2] == (503, DEFAULT_HTML)
    ingress.maintenance = {}
    ingress.held.clear()
