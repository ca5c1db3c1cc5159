"""What Docker 29 has changed in the engine's API, against a server on loopback."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from argosy.drivers.containers.engine.client import Engine, EngineUnavailable

BODY = {"Image": "web", "MacAddress": "02:00:00:00:00:01"}


class Api(BaseHTTPRequestHandler):
    """Speaks one version.  The id of a new container lists the fields of its request."""

    version = "1.41"

    def do_GET(self) -> None:
        self._answer(200, ApiVersion=self.version)

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.path.startswith(f"/v{self.version}/"):
            self._answer(201, Id=" ".join(body))
        else:
            self._answer(400, message="client version 1.41 is too old. Minimum supported API version is 1.44")

    def _answer(self, status: int, **fields: str) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(fields).encode())


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> Iterator[Engine]:
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with HTTPServer(("127.0.0.1", 0), Api) as server, closing(Engine(f"tcp://127.0.0.1:{server.server_port}")) as made:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield made
        server.shutdown()


def test_the_version_is_negotiated_again_after_an_upgrade(engine: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    assert engine.create({"Image": "web"}, "web") == "Image"
    monkeypatch.setattr(Api, "version", "1.52")
    with pytest.raises(EngineUnavailable, match="too old"):
        engine.create({"Image": "web"}, "web")
    assert engine.create({"Image": "web"}, "web") == "Image"


@pytest.mark.parametrize(("version", "fields"), [("1.41", "Image MacAddress"), ("1.52", "Image")])
def test_only_older_engines_get_a_mac_address_outside_the_endpoint(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, version: str, fields: str
) -> None:
    monkeypatch.setattr(Api, "version", version)
    assert engine.create(BODY, "web") == fields
