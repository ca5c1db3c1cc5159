"""One zone behind mocks of DNS providers' APIs, on loopback.

Lexicon's endpoints are fixed, so :func:`hosted` leads this process's requests to the mock, and fails on any other.
"""

from __future__ import annotations

import itertools
import json
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler
from socketserver import TCPServer
from urllib.parse import parse_qsl, unquote, urlsplit
from xml.etree.ElementTree import Element, SubElement, tostring

import pytest
from requests.adapters import HTTPAdapter

ORIGIN = "example.com"
_PROVIDERS = {
    "api.cloudflare.com": "cloudflare",
    "api.digitalocean.com": "digitalocean",
    "api.hetzner.cloud": "hetzner",
    "api.namecheap.com": "namecheap",
    "api.scaleway.com": "scaleway",
    "api.vultr.com": "vultr",
}
#: Whatever a request asks for, so that every listing has several pages.
_PAGE_SIZE = 6
_IDS = itertools.count(1)


def credentials(provider: str) -> str:
    return "auth_secret_key=secret" if provider == "scaleway" else "auth_token=secret"


@dataclass(order=True)
class Row:
    label: str  # "@" at the apex
    kind: str
    value: str
    ttl: int = 60
    proxied: bool = False
    comment: str = ""
    id: str = field(default_factory=lambda: str(next(_IDS)), compare=False)

    @property
    def name(self) -> str:
        return ORIGIN if self.label == "@" else f"{self.label}.{ORIGIN}"


class Refusal(Exception):
    """Its argument is the status of the answer."""


@dataclass
class Request:
    method: str
    path: list[str]
    fields: dict  # of the query and the body

    def page_of(self, items: list) -> tuple[list, int | None]:
        """The items on the requested page, and the number of the next one."""
        page = int(self.fields.get("page") or self.fields.get("cursor") or 1)
        end = page * _PAGE_SIZE
        return items[end - _PAGE_SIZE : end], page + 1 if end < len(items) else None


@dataclass
class MockZone:
    rows: list[Row] = field(default_factory=list)
    may_write: bool = True
    is_full: bool = False
    email_type: str = "MX"
    written: list[str] = field(default_factory=list)  # the label of each record that was added or removed
    on_removal: Callable[[Row], object] = lambda row: None

    def addresses(self, label: str) -> tuple[str, ...]:
        return tuple(sorted(row.value for row in self.rows if row.label == label and row.kind in ("A", "AAAA")))

    def _add(self, row: Row) -> None:
        if not self.may_write or self.is_full:
            raise Refusal(422 if self.may_write else 403)
        self.written.append(row.label)
        self.rows.append(row)

    def _remove(self, identifier: str) -> None:
        if not self.may_write:
            raise Refusal(403)
        (row,) = (row for row in self.rows if row.id == identifier)
        self.written.append(row.label)
        self.rows = [other for other in self.rows if other is not row]
        self.on_removal(row)

    def _plain(self, request: Request, apex: str) -> tuple[list[dict], int | None]:
        """What DigitalOcean, Scaleway and Vultr have in common."""
        fields = request.fields
        if request.method == "DELETE":
            self._remove(request.path[-1])
        elif request.method == "POST":
            if fields["name"] in {"", "@"} - {apex}:
                raise Refusal(422)
            self._add(Row(fields["name"] or "@", fields["type"], fields["data"], fields["ttl"]))
        return request.page_of(
            [
                {
                    "id": row.id,
                    "name": row.label.replace("@", apex),
                    "type": row.kind,
                    "data": row.value,
                    "ttl": row.ttl,
                }
                for row in self.rows
            ]
        )

    def digitalocean(self, request: Request) -> dict:
        rows, following = self._plain(request, "@")
        pages = {"next": f"https://api.digitalocean.com/v2/domains/{ORIGIN}/records?page={following}"}
        return {"domain_records": rows, "links": {"pages": pages} if following else {}}

    def vultr(self, request: Request) -> dict:
        if request.path[-1] == "domains":
            return {"domains": [{"domain": ORIGIN}]}
        rows, following = self._plain(request, "")
        return {"records": rows, "record": {"id": self.rows[-1].id}, "meta": {"links": {"next": str(following or "")}}}

    def scaleway(self, request: Request) -> dict:
        for change in request.fields.get("changes", ()):
            if "delete" in change:
                self._remove(change["delete"]["id"])
            else:
                self._plain(Request("POST", [], *change["add"]["records"]), "")
        return {"records": self._plain(request, "")[0], "total_count": len(self.rows)}

    def cloudflare(self, request: Request) -> dict:
        fields = request.fields
        if request.method == "DELETE":
            self._remove(request.path[-1])
        elif request.method == "POST":
            label = fields["name"].removesuffix(ORIGIN).rstrip(".") or "@"
            flags = fields.get("proxied", False), fields.get("comment", "")
            self._add(Row(label, fields["type"], fields["content"], fields["ttl"], *flags))
        listed = [{**vars(row), "name": row.name, "type": row.kind, "content": row.value} for row in self.rows]
        listed = [row for row in listed if fields.get("name") in (None, row["name"])]
        rows, following = request.page_of([{"id": "z", "name": ORIGIN}] if request.path[-1] == "zones" else listed)
        page = int(fields.get("page", 1))
        return {"success": True, "result": rows, "result_info": {"page": page, "total_pages": following or page}}

    def hetzner(self, request: Request) -> dict:
        sets: dict[tuple[str, str], list[Row]] = {}
        for row in self.rows:
            sets.setdefault((row.label, row.kind), []).append(row)
        match request.path[3:]:
            case ["rrsets"]:
                listed = [
                    {"name": label, "type": kind, "ttl": rows[0].ttl, "records": [{"value": row.value} for row in rows]}
                    for (label, kind), rows in sets.items()
                    if request.fields.get("name") in (None, label)
                ]
                found, following = request.page_of(listed)
                return {"rrsets": found, "meta": {"pagination": {"next_page": following}}}
            case ["rrsets", label, kind, "actions", "add_records"]:
                ttl = sets[label, kind][0].ttl if (label, kind) in sets else request.fields["ttl"]
                if request.fields.get("ttl", ttl) != ttl:
                    raise Refusal(422)
                self._add(Row(label, kind, request.fields["records"][0]["value"], ttl))
            case ["rrsets", label, kind, "actions", "remove_records"]:
                self._remove(
                    *(row.id for row in sets[label, kind] if {"value": row.value} in request.fields["records"])
                )
        return {"zone": {"id": 1}, "action": {"id": 1, "status": "success"}}

    def namecheap(self, request: Request) -> str:
        """A write replaces all records, with new IDs, and the setting for mail."""
        fields = request.fields
        if fields["Command"].endswith("setHosts"):
            numbers = [key.removeprefix("HostName") for key in fields if key.startswith("HostName")]
            rows = [
                Row(fields[f"HostName{n}"], fields[f"RecordType{n}"], fields[f"Address{n}"], int(fields[f"TTL{n}"]))
                for n in numbers
            ]
            for row in [row for row in rows if row not in self.rows]:
                self._add(row)
            for row in [row for row in self.rows if row not in rows]:
                self._remove(row.id)
            for row in self.rows:
                row.id = str(next(_IDS))
            self.email_type = fields.get("EmailType", "NONE")
        root = Element("ApiResponse", Status="OK", xmlns="http://api.namecheap.com/xml.response")
        response = SubElement(root, "CommandResponse")
        SubElement(response, "DomainGetInfoResult", IsOwner="true")
        hosts = SubElement(response, "DomainDNSGetHostsResult", EmailType=self.email_type)
        for row in self.rows:
            SubElement(
                hosts,
                "host",
                HostId=row.id,
                Name=row.label,
                Type=row.kind,
                Address=row.value,
                TTL=str(row.ttl),
                MXPref="10",
            )
        return tostring(root, "unicode")


class _Handler(BaseHTTPRequestHandler):
    def _answer(self) -> None:
        url = urlsplit(self.path)
        provider, *path = unquote(url.path).strip("/").split("/")
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        fields = dict(parse_qsl(url.query)) | (json.loads(body) if body.startswith("{") else dict(parse_qsl(body)))
        try:
            answer = getattr(self.server.zone, provider)(Request(self.command, path, fields))
            self.send_response(200)
        except Refusal as refusal:
            answer = {"errors": []}
            self.send_response(*refusal.args)
        self.end_headers()
        self.wfile.write((answer if isinstance(answer, str) else json.dumps(answer)).encode())

    do_GET = do_POST = do_PATCH = do_DELETE = _answer

    def log_message(self, *_: object) -> None:
        """Stay quiet."""


@contextmanager
def hosted() -> Iterator[MockZone]:
    """Serve an empty zone.  A request or a lookup for any other host is not made, and fails the test."""
    strays: list[str] = []
    send = HTTPAdapter.send
    look_up = socket.getaddrinfo

    def require(is_allowed: bool, host: str) -> None:
        if not is_allowed:
            strays.append(host)
            raise OSError(f"{host} is not a mock")

    def send_to_mock(adapter, request, **_):
        host = urlsplit(request.url).hostname
        require(host in _PROVIDERS, host)
        request.url = f"http://127.0.0.1:{server.server_address[1]}/{_PROVIDERS[host]}{request.path_url}"
        return send(adapter, request, proxies={})

    def look_up_loopback(host, *arguments, **options):
        require(host == "127.0.0.1", host)
        return look_up(host, *arguments, **options)

    with TCPServer(("127.0.0.1", 0), _Handler) as server, pytest.MonkeyPatch.context() as patch:
        patch.setattr(HTTPAdapter, "send", send_to_mock)
        patch.setattr(socket, "getaddrinfo", look_up_loopback)
        patch.setattr("argosy.drivers.steering.zone_audit._LISTING_S", 100.0)  # however slow this machine is
        server.zone = MockZone()
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server.zone
        finally:
            server.shutdown()
    assert not strays
