"""HTTPS requests of a visitor who has signed in, through the ingress and through Traefik, with one oauth2-proxy."""

from __future__ import annotations

import json
import subprocess
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import requests

from argosy.drivers.machine.interfaces import unused_port
from argosy_core.rules.ingress.proxy import Server
from tests import conda
from tests.real.ingress.clients import get
from tests.real.ingress.driven import Ingress
from tests.real.ingress.openid import oauth2_proxy

from .. import programs, wrk
from ..lab import Lab, in_turns
from ..table import Row
from ..waiting import until
from .sites import rate_row

CONNECTIONS = 32
GOAL = 0.5
_DOMAIN = "tools.test"
_HOST = f"wiki.{_DOMAIN}"
_IDENTITY = "X-Auth-Request-Email"
#: It answers a stranger with 401.  wrk would count a redirect as a success.
_PATH = "/oauth2/auth"
_TOOL = f"""\
frontend tool
  mode http
  timeout client 1m
  bind 127.0.0.1:{{port}}
  http-request return status 200 content-type text/plain string hello if {{{{ req.hdr({_IDENTITY}) -m found }}}}
"""


def requests_per_second(lab: Lab) -> list[Row]:
    """Both proxies run on loopback, in front of the same server, which answers only if it is told the user."""
    lab.need("wrk", "haproxy")
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory(prefix="argosy-sign-on-")))
        login = stack.enter_context(oauth2_proxy(f"https://{_HOST}/oauth2/callback", _DOMAIN))
        tool = unused_port()
        (folder / "tool.cfg").write_text(_TOOL.format(port=tool))
        _serve(stack, folder, "haproxy", "-db", "-f", str(folder / "tool.cfg"))
        ingress = Ingress(folder, stack)
        ingress.guard(_HOST, login, f"{_PATH},auth-header={_IDENTITY}", tls=True)
        ingress.servers[_HOST] = frozenset({Server("tool", "127.0.0.1", tool)})
        ingress.apply()
        ports = {"argosy": ingress.https, "Traefik": _traefik(stack, folder, login, tool)}
        cookie = _sign_in(login)
        for name, port in ports.items():
            until(name, lambda port=port: get(port, _HOST, tls=True, Cookie=cookie).text == "hello")

        def rate(name: str) -> float:
            url = f"https://127.0.0.1:{ports[name]}/"
            load = wrk.run(url, "session.lua", CONNECTIONS, lab.effort.load_s, f"{_HOST} {cookie}")
            if load.errors or not load.requests:
                raise wrk.WrkError(f"{load.errors} of {load.requests} requests to {name} failed")
            return load.rate

        rates = in_turns(lab.effort.rounds, ports, rate)
    return [rate_row(f"HTTPS requests with auth=, c={CONNECTIONS}", rates, "Traefik", GOAL)]


def _serve(stack: ExitStack, folder: Path, *command: str) -> None:
    """Start a server in the ingress's session, because the kernel divides a busy processor among sessions."""
    log = stack.enter_context((folder / "servers.log").open("ab"))
    process = stack.enter_context(subprocess.Popen([*programs.bound(), *command], stdout=log, stderr=log))
    stack.callback(process.kill)


def _traefik(stack: ExitStack, folder: Path, login: int, tool: int) -> int:
    """Start it without its calls home, and return its port."""
    router = {"rule": f"Host(`{_HOST}`)", "middlewares": ["sso"], "service": "tool", "tls": {}}
    asking = {"address": f"http://127.0.0.1:{login}{_PATH}", "authResponseHeaders": [_IDENTITY]}
    http = {
        "routers": {"tool": router},
        "middlewares": {"sso": {"forwardAuth": asking}},
        "services": {"tool": {"loadBalancer": {"servers": [{"url": f"http://127.0.0.1:{tool}"}]}}},
    }
    (folder / "traefik.yaml").write_text(json.dumps({"http": http}))
    port = unused_port()
    options = [f"--entrypoints.web.address=127.0.0.1:{port}", f"--providers.file.filename={folder / 'traefik.yaml'}"]
    options += ["--global.checknewversion=false", "--global.sendanonymoususage=false"]
    _serve(stack, folder, str(conda.program("traefik", "traefik>=3", "traefik")), *options)
    return port


def _sign_in(login: int) -> str:
    """Go through the provider's form, and return the session's cookie."""
    with requests.Session() as client:
        client.trust_env = False
        start = client.get(f"http://127.0.0.1:{login}/oauth2/start", allow_redirects=False)
        query = client.post(start.headers["Location"], allow_redirects=False).headers["Location"].partition("?")[2]
        headers = {"Cookie": start.headers["Set-Cookie"].partition(";")[0]}
        end = client.get(f"http://127.0.0.1:{login}/oauth2/callback?{query}", headers=headers, allow_redirects=False)
    cookies = (line.partition(";")[0] for line in end.raw.headers.getlist("Set-Cookie"))
    return next(cookie for cookie in cookies if cookie.startswith("_oauth2_proxy="))
