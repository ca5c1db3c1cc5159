"""Chromium signs in at the real oauth2-proxy, and then uses two tools behind real HAProxy."""

from __future__ import annotations

import json
from contextlib import ExitStack
from pathlib import Path

from argosy_core.rules.ingress.proxy import Server

from ...browser import chromium
from ...waiting import PATIENCE_S
from .clients import get, needs_haproxy
from .driven import Ingress
from .openid import EMAIL, oauth2_proxy

pytestmark = needs_haproxy
LOGIN, WIKI, FILES = (f"{name}.tools.test" for name in ("login", "wiki", "files"))
IDENTITY = "x-auth-request-email"
UPLOAD_BYTES = 5_000_000
UPLOAD = f"""async () => {{
    const headers = {{"{IDENTITY}": "boss@example.test"}};
    const response = await fetch("/upload", {{method: "POST", body: new Uint8Array({UPLOAD_BYTES}), headers}});
    return response.json();
}}"""
CHAT = """() => new Promise(resolve => {
    const socket = new WebSocket(`wss://${location.host}/chat`);
    socket.onopen = () => socket.send("hello");
    socket.onmessage = event => resolve(event.data);
    socket.onerror = () => resolve("refused");
})"""


def test_one_login_opens_all_tools(tmp_path: Path) -> None:
    with ExitStack() as stack:
        ingress = Ingress(tmp_path, stack)
        port = stack.enter_context(oauth2_proxy(f"https://{LOGIN}:{ingress.https}/oauth2/callback", "tools.test"))
        ingress.routes[LOGIN] = True
        ingress.servers[LOGIN] = frozenset({Server("login", "127.0.0.1", port)})
        for host in (WIKI, FILES):
            ingress.guard(host, port, f"/,auth-header={IDENTITY}", tls=True)
        assert get(ingress.https, WIKI, tls=True, X_Auth_Request_Email=EMAIL).status == 302
        browser = stack.enter_context(chromium(dict.fromkeys((LOGIN, WIKI, FILES), "127.0.0.1")))
        page = browser.new_page(ignore_https_errors=True)
        page.set_default_timeout(PATIENCE_S * 1000)

        wanted = f"https://{WIKI}:{ingress.https}/page?id=7"
        page.goto(wanted)
        assert not ingress.backend(WIKI).bodies
        page.get_by_role("button", name="Sign in as Ann").click()
        page.wait_for_url(wanted)
        assert json.loads(page.inner_text("pre"))["headers"][IDENTITY] == [EMAIL]

        page.goto(f"https://{FILES}:{ingress.https}/")
        assert page.evaluate(UPLOAD)["headers"][IDENTITY] == [EMAIL]
        assert bytes(UPLOAD_BYTES) in ingress.backend(FILES).bodies
        assert page.evaluate(CHAT) == "hello"

        page.context.clear_cookies()
        assert page.evaluate(CHAT) == "refused"
