"""Mocks of the APIs of Hetzner Cloud and DigitalOcean, written from their published descriptions.

They have the APIs' paging, rate limits, error formats, locks and asynchronous actions.  They listen only on loopback,
of this machine or of a test's machines, and note every request for a path that Argosy has no reason to use.
"""

from __future__ import annotations

import json
import re
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

TOKEN, READ_ONLY_TOKEN = "token-that-may-write", "token-that-may-read"


@dataclass
class CloudServer:
    public: str
    private: str = ""
    ipv6: str = ""  # a /64
    region: str = "eu-central"


@dataclass
class CloudAction:
    server: int
    is_running: bool = True
    has_failed: bool = False


@dataclass
class MockCloud:
    """One account.  Subclasses give it a provider's API."""

    servers: dict[int, CloudServer]
    holders: dict[str, int | None]  # by floating address, or /64
    move_s: float = 3.0
    on_move: Callable[[str, int], None] = lambda address, server: None
    tokens: set[str] = field(default_factory=lambda: {TOKEN, READ_ONLY_TOKEN})
    remaining: float = 0.0  # of the rate limit
    outage: int = 0  # the status of every answer, with the page of a proxy as its body
    failing: set[int] = field(default_factory=set)  # servers to which a move ends with an error
    requests: list[str] = field(default_factory=list)
    unexpected: list[str] = field(default_factory=list)
    actions: list[CloudAction] = field(default_factory=list)

    PREFIX = ""
    LIMIT, REFILL_PER_S = 0, 0.0

    def __post_init__(self) -> None:
        self.remaining, self._counted_at = self.LIMIT, time.monotonic()
        self._lock = threading.RLock()
        self._listeners: dict[str, ThreadingHTTPServer] = {}
        self._timers: list[threading.Timer] = []

    def listen(self, port: int = 0, name: str = "") -> str:
        """Serve on the loopback of this thread's network, in place of an earlier listener; returns the endpoint."""
        self._stop(name)
        listener = self._listeners[name] = ThreadingHTTPServer(("127.0.0.1", port), _Handler)
        listener.cloud = self
        threading.Thread(target=listener.serve_forever, args=(0.1,), daemon=True).start()
        return f"http://127.0.0.1:{listener.server_port}{self.PREFIX}"

    def _stop(self, name: str) -> None:
        if listener := self._listeners.pop(name, None):
            listener.shutdown()
            listener.server_close()

    def close(self) -> None:
        for name in list(self._listeners):
            self._stop(name)
        for timer in self._timers:
            timer.cancel()

    @property
    def is_locked(self) -> bool:
        return any(action.is_running for action in self.actions)

    def _begin(self, address: str, server: int) -> int:
        self.actions.append(CloudAction(server))
        self._timers.append(threading.Timer(self.move_s, self.finish, (address, self.actions[-1])))
        self._timers[-1].start()
        return len(self.actions)

    def finish(self, address: str, action: CloudAction) -> None:
        with self._lock:
            action.has_failed = action.server in self.failing
            if not action.has_failed:
                self.on_move(address, action.server)
                self.holders[address] = action.server
            action.is_running = False

    def answer(self, method: str, target: str, token: str, body: dict) -> tuple[int, object]:
        with self._lock:
            self.requests.append(f"{method} {target}")
            now = time.monotonic()
            self.remaining = min(self.LIMIT, self.remaining + (now - self._counted_at) * self.REFILL_PER_S)
            self._counted_at = now
            if self.outage:
                return self.outage, f"<html>{token}: the upstream is down</html>"
            if token not in self.tokens:
                return self._error(401, token)
            if self.remaining < 1:
                return self._error(429, token)
            self.remaining -= 1
            if method != "GET" and token == READ_ONLY_TOKEN:
                return self._error(403, token)
            url = urlsplit(target)
            query = dict(parse_qsl(url.query))
            if found := self._route(f"{method} {url.path.removeprefix(self.PREFIX)}", query, body):
                return found
            self.unexpected.append(f"{method} {target}")
            return self._error(404)

    def _route(self, request: str, query: dict, body: dict) -> tuple[int, object] | None:
        raise NotImplementedError

    def _error(self, status: int, text: str = "") -> tuple[int, object]:
        """The message repeats the token, which no real API should do, to show that Argosy never passes it on."""
        raise NotImplementedError


def _page(rows: list, query: dict, usual: int, most: int) -> tuple[list, int, int, bool]:
    number, size = int(query.get("page", 1)), min(int(query.get("per_page", usual)), most)
    return rows[(number - 1) * size : number * size], number, size, number * size < len(rows)


class MockHetzner(MockCloud):
    PREFIX = "/v1"
    LIMIT, REFILL_PER_S = 3600, 1.0

    def _error(self, status, text=""):
        codes = {401: "unauthorized", 403: "token_readonly", 404: "not_found", 422: "invalid_input", 423: "locked"}
        return status, {"error": {"code": codes.get(status, "rate_limit_exceeded"), "message": text, "details": None}}

    def _listing(self, name, rows, query):
        shown, number, size, has_more = _page(rows, query, 25, 50)
        pages = {"page": number, "per_page": size, "next_page": number + 1 if has_more else None}
        return 200, {name: shown, "meta": {"pagination": {**pages, "total_entries": len(rows)}}}

    def _server(self, number, server):
        ipv4 = {"id": number, "ip": server.public, "blocked": False, "dns_ptr": ""}
        ipv6 = {"id": number, "ip": server.ipv6, "blocked": False, "dns_ptr": []} if server.ipv6 else None
        private = [{"network": 1, "ip": server.private, "alias_ips": [], "mac_address": ""}] if server.private else []
        return {
            "id": number,
            "name": f"server-{number}",
            "status": "running",
            "public_net": {"ipv4": ipv4, "ipv6": ipv6, "floating_ips": [], "firewalls": []},
            "private_net": private,
            "location": {"id": 1, "name": "fsn1", "network_zone": server.region},
        }

    def _action(self, number):
        action = self.actions[number - 1]
        status = "running" if action.is_running else "error" if action.has_failed else "success"
        return {"action": {"id": number, "command": "assign_floating_ip", "status": status}}

    def _route(self, request, query, body):
        if request == "GET /servers":
            return self._listing("servers", [self._server(*server) for server in self.servers.items()], query)
        if request == "GET /floating_ips":
            home = {"id": 1, "name": "fsn1", "network_zone": "eu-central"}
            rows = [
                {"id": number, "ip": ip, "type": "ipv6" if ":" in ip else "ipv4", "server": at, "home_location": home}
                for number, (ip, at) in enumerate(self.holders.items(), 1)
            ]
            return self._listing("floating_ips", rows, query)
        if match := re.fullmatch(r"GET /actions/(\d+)", request):
            return 200, self._action(int(match[1]))
        if match := re.fullmatch(r"POST /floating_ips/(\d+)/actions/assign", request):
            if body["server"] not in self.servers or self.servers[body["server"]].region != "eu-central":
                return self._error(422)
            if self.is_locked:
                return self._error(423)
            return 201, self._action(self._begin(list(self.holders)[int(match[1]) - 1], body["server"]))
        return None


class MockDigitalOcean(MockCloud):
    PREFIX = "/v2"
    LIMIT, REFILL_PER_S = 250, 5000 / 3600

    def _error(self, status, text=""):
        codes = {401: "unauthorized", 403: "forbidden", 404: "not_found", 422: "unprocessable_entity"}
        return status, {"id": codes.get(status, "too_many_requests"), "message": text}

    def _droplet(self, number):
        server = self.servers[number]
        found = {"public": server.public, "private": server.private}
        v4 = [{"ip_address": address, "type": kind} for kind, address in found.items() if address]
        return {"id": number, "region": {"slug": server.region}, "networks": {"v4": v4, "v6": []}}

    def _action(self, number):
        action = self.actions[number - 1]
        status = "in-progress" if action.is_running else "errored" if action.has_failed else "completed"
        return {"action": {"id": number, "type": "assign_ip", "status": status}}

    def _route(self, request, query, body):
        if request == "GET /droplets":
            shown, number, size, has_more = _page(list(map(self._droplet, self.servers)), query, 20, 200)
            links = {"pages": {"next": f"/v2/droplets?page={number + 1}&per_page={size}"}} if has_more else {}
            return 200, {"droplets": shown, "links": links, "meta": {"total": len(self.servers)}}
        if not (match := re.fullmatch(r"(GET|POST) /reserved_ips/([\d.]+)(/actions)?(?:/(\d+))?", request)):
            return None
        method, address, _, action = match.groups()
        if address not in self.holders:
            return self._error(404)
        if action:
            return 200, self._action(int(action))
        if method == "GET":
            droplet = self._droplet(at) if (at := self.holders[address]) else None
            found = {"ip": address, "droplet": droplet, "region": {"slug": "eu-central"}, "locked": self.is_locked}
            return 200, {"reserved_ip": found}
        if body.get("type") != "assign":
            return None
        server = self.servers.get(body["droplet_id"])
        if self.is_locked or not server or server.region != "eu-central" or body["droplet_id"] in self.holders.values():
            return self._error(422)
        return 201, self._action(self._begin(address, body["droplet_id"]))


class _Handler(BaseHTTPRequestHandler):
    def _serve(self) -> None:
        cloud, data = self.server.cloud, self.rfile.read(int(self.headers.get("Content-Length", 0)))
        token = self.headers.get("Authorization", "").removeprefix("Bearer ")
        status, answer = cloud.answer(self.command, self.path, token, json.loads(data or "{}"))
        text = answer if isinstance(answer, str) else json.dumps(answer)
        self.send_response(status)
        self.send_header("RateLimit-Limit", str(cloud.LIMIT))
        self.send_header("RateLimit-Remaining", str(int(cloud.remaining)))
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    do_GET = do_POST = do_PUT = do_DELETE = do_PATCH = _serve

    def log_message(self, *_: object) -> None:
        pass


MOCKS = {"hetzner": MockHetzner, "digitalocean": MockDigitalOcean}
