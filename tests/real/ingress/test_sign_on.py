"""Real HAProxy, 2.6 and 3, with a login service whose answers the test chooses."""

from __future__ import annotations

import json
import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPMessage
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from argosy.drivers.machine.interfaces import unused_port
from argosy_core.rules.ingress.haproxy import config, sign_on

from ...waiting import PATIENCE_S, wait_until
from .clients import Client, get, needs_haproxy, websocket
from .driven import Ingress
from .test_handover import await_room, post, search_path  # noqa: F401 - It is a fixture.

pytestmark = needs_haproxy
IDENTITY = "/check?rd=a%20b,auth-header=X-User,auth-header=Remote_Groups"


@dataclass
class Answer:
    status: int = 200
    headers: list[tuple[str, str]] = field(default_factory=list)
    body: bytes = b""


class Login(ThreadingHTTPServer):
    """Gives ``answer`` to each question, and notes its method, target and headers."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.answer = Answer()
        self.questions: list[tuple[str, HTTPMessage]] = []

    def handle_error(self, *_: object) -> None:
        """HAProxy resets idle connections."""


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Login

    def do_GET(self) -> None:
        self.server.questions.append((self.requestline, self.headers))
        answer = self.server.answer
        headers = "".join(f"{name}: {value}\r\n" for name, value in answer.headers)
        head = f"HTTP/1.1 {answer.status} -\r\n{headers}Transfer-Encoding: chunked\r\n\r\n".encode()
        chunk = b"%x\r\n%s\r\n" % (len(answer.body), answer.body) if answer.body else b""
        self.wfile.write(head + chunk + b"0\r\n\r\n")


@pytest.fixture(scope="module")
def ingress(tmp_path_factory: pytest.TempPathFactory, search_path: str) -> Iterator[Ingress]:  # noqa: F811
    with ExitStack() as stack:
        yield Ingress(tmp_path_factory.mktemp("haproxy"), stack, search_path)


@pytest.fixture
def login() -> Iterator[Login]:
    with Login() as made:
        threading.Thread(target=made.serve_forever, args=(0.05,), daemon=True).start()
        yield made
        made.shutdown()


def test_the_question_describes_the_request_and_has_no_body(ingress: Ingress, login: Login) -> None:
    ingress.guard("asked.test/tool", login.server_port, f"{IDENTITY},strip-prefix")
    forged = {f"X_Forwarded_{name}": "forged" for name in ("For", "Host", "Proto", "Method", "Uri", "Prefix")}
    upload = b"upload" * 500_000
    with Client(ingress.http, "asked.test") as client:
        reply = client.send("/tool/a?b=c", upload, Cookie="s=1", X_User="forged", X_Argosy_Login="forged", **forged)
    assert reply.seen["path"] == "/a?b=c"
    assert ingress.backend("asked.test").bodies == [upload]
    ((line, headers),) = login.questions
    assert line == "GET /check?rd=a%20b HTTP/1.1"
    assert {name.lower(): value for name, value in headers.items() if name.lower().startswith("x-")} == {
        "x-forwarded-for": "127.0.0.1",
        "x-forwarded-host": "asked.test",
        "x-forwarded-method": "POST",
        "x-forwarded-proto": "http",
        "x-forwarded-uri": "/tool/a?b=c",
        "x-real-ip": "127.0.0.1",
    }
    assert (headers["Host"], headers["Cookie"]) == (f"login.sso.internal:{login.server_port}", "s=1")
    assert headers.get("Content-Length", "0") == "0" and "Transfer-Encoding" not in headers


@pytest.mark.slow("A forged identity would open every tool.")
def test_only_the_login_service_names_the_visitor(ingress: Ingress, login: Login) -> None:
    ingress.identities["public.test"] = ("remote_groups", "x-user")
    ingress.route("public.test", "named.test")
    ingress.guard("named.test", login.server_port, IDENTITY)
    spellings = ("X-User", "x_user", "X.USER", "Remote-Groups", "Remote_Groups")

    def identity(host: str) -> dict[str, list[str]]:
        with closing(HTTPConnection("127.0.0.1", ingress.http, timeout=PATIENCE_S)) as connection:
            connection.request("GET", "/", headers={"Host": host} | dict.fromkeys(spellings, "forged"))
            seen = json.load(connection.getresponse())["headers"]
        return {name: values for name, values in seen.items() if name.endswith(("user", "groups", "other"))}

    assert identity("named.test") == identity("public.test") == {}
    login.answer = Answer(202, [("X-User", "ann"), ("Remote_Groups", "a"), ("Remote_Groups", "b"), ("X-Other", "c")])
    assert identity("named.test") == {"x-user": ["ann"], "remote_groups": ["a", "b"]}


def test_the_login_service_may_exchange_the_visitors_credentials(ingress: Ingress, login: Login) -> None:
    ingress.guard("token.test", login.server_port, ",auth-header=Authorization")
    assert "authorization" not in get(ingress.http, "token.test", Authorization="Bearer own").seen["headers"]
    assert login.questions[0][1]["Authorization"] == "Bearer own"
    login.answer = Answer(200, [("Authorization", "Bearer issued")])
    seen = get(ingress.http, "token.test", Authorization="Bearer own").seen
    assert seen["headers"]["authorization"] == ["Bearer issued"]


def test_any_other_answer_goes_to_the_visitor_and_none_is_cached(ingress: Ingress, login: Login) -> None:
    ingress.guard("refused.test", login.server_port)
    cookies = ["state=1; Path=/", "nonce=2"]
    headers = [("Location", "https://login.test/start"), *(("Set-Cookie", cookie) for cookie in cookies)]
    page = b"p" * (sign_on.REFUSAL_BYTES_MAX - 1000)
    with closing(HTTPConnection("127.0.0.1", ingress.http, timeout=PATIENCE_S)) as connection:
        for status, body, shown in [
            (302, b"", b""),
            (401, page, page),
            (500, b"broken", b"broken"),
            (403, page * 9, b""),
        ]:
            login.answer = Answer()
            assert get(ingress.http, "refused.test").status == 200
            login.answer = Answer(status, headers, body)
            connection.request("GET", "/", headers={"Host": "refused.test"})
            response = connection.getresponse()
            assert (response.status, response.read()) == (status, shown)
            assert response.headers.get_all("Set-Cookie") == cookies
            assert response.headers["Location"] == "https://login.test/start"
    assert post(ingress, "refused.test").status == 403
    assert len(ingress.backend("refused.test").bodies) == 4
    (logged,) = wait_until("the log", lambda: ingress.requests(route="refused.test", status="401"))
    assert logged.reason == "the login service has not admitted the request"


def test_renewed_cookies_reach_the_visitor_in_a_response_that_no_cache_keeps(ingress: Ingress, login: Login) -> None:
    ingress.guard("renewed.test", login.server_port, ",header=Cache-Control:public,header=CDN-Cache-Control:max-age=9")
    renewed = ["session_0=" + "s" * 3900, "session_1=; Expires=Thu, 01 Jan 1970 00:00:00 GMT; Path=/"]
    with closing(HTTPConnection("127.0.0.1", ingress.http, timeout=PATIENCE_S)) as connection:
        for cookies, caching in [(renewed, ("private,no-store", None)), ([], ("public", "max-age=9"))]:
            login.answer = Answer(202, [("Set-Cookie", cookie) for cookie in cookies])
            connection.request("GET", "/", headers={"Host": "renewed.test"})
            response = connection.getresponse()
            assert "set-cookie" not in json.load(response)["headers"]
            assert response.headers.get_all("Set-Cookie", []) == cookies
            assert (response.headers["Cache-Control"], response.headers["CDN-Cache-Control"]) == caching


def test_a_websocket_and_a_held_request_are_asked_about(ingress: Ingress, login: Login) -> None:
    ingress.guard("held.test", login.server_port, IDENTITY)
    login.answer = Answer(200, [("X-User", "ann")])
    with websocket(ingress.http, "held.test"):
        assert "Upgrade" not in login.questions[0][1]
    ingress.paused.add("held.test")
    ingress.apply()
    with ThreadPoolExecutor(1) as threads:
        reply = threads.submit(post, ingress, "held.test")
        await_room(ingress, "held.test", 1)
        ingress.paused.clear()
        ingress.apply()
        assert reply.result(PATIENCE_S).seen["headers"]["x-user"] == ["ann"]


def test_without_an_answer_the_visitor_gets_503(
    tmp_path: Path,
    search_path: str,  # noqa: F811
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(sign_on, "ANSWER_S", 1)
    with ExitStack() as stack:
        alone = Ingress(tmp_path, stack, search_path)
        silent = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        alone.guard("absent.test", unused_port())
        alone.logins.clear()
        alone.guard("refusing.test", unused_port())
        alone.guard("silent.test", silent.getsockname()[1])
        for host in ("absent.test", "refusing.test", "silent.test"):
            reply = get(alone.http, host)
            assert reply.status == 503 and "login service" in reply.text
            assert not alone.backend(host).bodies


def test_without_lua_nobody_is_admitted(tmp_path: Path, login: Login, monkeypatch: pytest.MonkeyPatch) -> None:
    whole = config.configuration
    monkeypatch.setattr(config, "configuration", lambda *given: whole(*given).replace("feature(LUA)", "0"))
    with ExitStack() as stack:
        alone = Ingress(tmp_path, stack)
        alone.guard("plain.test", login.server_port)
        assert get(alone.http, "plain.test").status == 503
