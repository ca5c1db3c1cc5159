"""Reading an index from a registry that hands out tokens, as Docker Hub does."""

from __future__ import annotations

import base64
import json
import socket
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace

import msgspec
import pytest

from argosy.drivers.images import indexes
from argosy.drivers.images.indexes import EngineSettings, platforms_of
from argosy_core.rules.images.manifest import digest_of
from argosy_core.rules.images.platforms import runnable
from kernel.errors import Failed

PLATFORMS = {"a": "linux/amd64", "b": "linux/arm64", "c": "linux/386", "d": "unknown/unknown"}
ENTRIES = [
    {"digest": digest, "platform": dict(zip(("os", "architecture"), platform.split("/"), strict=True))}
    for digest, platform in PLATFORMS.items()
]
INDEX = json.dumps({"manifests": ENTRIES}).encode()
LOGIN = {"username": "ann", "password": "secret"}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        server, given = self.server, self.headers.get("Authorization", "")
        server.requests.append((self.path, given))
        if self.path.startswith("/token?"):
            status, body = 200, b'{"token": "ticket"}'
        else:
            status, body = server.answer if given == "Bearer ticket" else (401, b"")
        self.send_response(status)
        self.send_header("WWW-Authenticate", f'Bearer realm="http://{server.name}/token",service="tests"')
        if status == 307:
            self.send_header("Location", body.decode())
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *args):
        """The requests are collected instead."""


@contextmanager
def serving():
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.name, server.requests, server.answer = f"127.0.0.1:{server.server_port}", [], (200, INDEX)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


@pytest.fixture
def registry():
    with serving() as server:
        yield server


def read(registry, body=INDEX, networks=("127.0.0.0/8",)):
    settings = msgspec.convert({"RegistryConfig": {"InsecureRegistryCIDRs": networks}}, EngineSettings)
    return platforms_of(f"{registry.name}/team/web:1@{digest_of(body)}", LOGIN, settings)


def test_an_index_is_read_with_a_token_for_its_repository(registry):
    assert read(registry) == PLATFORMS
    basic = "Basic " + base64.b64encode(b"ann:secret").decode()
    assert ("/token?service=tests&scope=repository%3Ateam%2Fweb%3Apull", basic) in registry.requests


def test_an_image_without_an_index_stands_for_itself(registry):
    registry.answer = (200, b"{}")
    assert read(registry, b"{}") == {digest_of(b"{}"): ""}


@pytest.mark.parametrize("answer", [(404, b""), (200, b'{"manifests": []}')])
def test_a_missing_index_and_one_with_another_digest_tell_nothing(registry, answer):
    registry.answer = answer
    assert read(registry) == {}


def test_a_redirect_is_followed_without_the_login(registry):
    with serving() as other:
        registry.answer = (307, f"http://{other.name}/v2/moved".encode())
        assert read(registry) == PLATFORMS
    assert [given for _, given in other.requests] == ["", "", "Bearer ticket"]


def test_endless_redirects_tell_nothing(registry):
    registry.answer = (307, b"/v2/again")
    assert read(registry) == {}


def test_a_rate_limit_is_an_error(registry):
    registry.answer = (429, b"")
    with pytest.raises(Failed, match="status 429"):
        read(registry)


def test_a_registry_that_accepts_the_connection_and_does_not_answer_is_an_error(monkeypatch):
    monkeypatch.setattr(indexes, "_STEP_S", 0.05)
    with socket.create_server(("127.0.0.1", 0)) as silent, pytest.raises(Failed, match="does not answer in time"):
        read(SimpleNamespace(name=f"127.0.0.1:{silent.getsockname()[1]}"))


def test_nothing_is_sent_without_tls_unless_the_engine_allows_it(registry):
    assert (read(registry, networks=()), registry.requests) == ({}, [])


def test_the_machines_run_only_the_images_of_their_own_architectures():
    assert runnable(PLATFORMS, {"x86-64"}) == {"a"}
    assert runnable(PLATFORMS, {"x86-64", "arm64"}) == {"a", "b"}
