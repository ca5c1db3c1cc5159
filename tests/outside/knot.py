"""Knot DNS as the primary server of the zone example.test, which accepts dynamic updates."""

from __future__ import annotations

import base64
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import dns.exception
import dns.message
import dns.query
import pytest

from argosy.drivers.network.programs import find_program

from ..waiting import wait_until

ZONE = "example.test"
SECRET = base64.b64encode(b"a key that only these tests know").decode()
_CONFIG = """\
server:
  rundir: {folder}
  listen: {host}@{port}
  udp-workers: 1
  tcp-workers: 1
  background-workers: 1
database:
  storage: {folder}
key:
  - id: writer
    algorithm: hmac-sha256
    secret: {secret}
  - id: reader
    algorithm: hmac-sha256
    secret: {secret}
  - id: shopkeeper
    algorithm: hmac-sha256
    secret: {secret}
acl:
  - id: shop
    key: shopkeeper
    action: update
    update-type: [A, AAAA]
    update-owner: name
    update-owner-match: equal
    update-owner-name: [shop]
  - id: update
    key: writer
    action: update
  - id: transfer
    key: [reader, writer]
    action: transfer
zone:
  - domain: example.test
    file: {folder}/zone
    acl: [update, transfer, shop]
"""
_HEAD = "$ORIGIN example.test.\n$TTL 300\n@ SOA ns root 1 3600 600 86400 5\n@ NS ns\nns A 192.0.2.53\n"


class Knot:
    def __init__(self, host: str, port: int) -> None:
        self.host, self.port = host, port

    def credentials(self, key: str = "writer", secret: str = SECRET) -> str:
        return f"ddns_server={self.host}:{self.port}\nauth_token=hmac-sha256:{key}:{secret}\n"

    def records(self, name: str, *kinds: str) -> set[str]:
        queries = (dns.message.make_query(name, kind) for kind in kinds or ("A", "AAAA"))
        answers = (dns.query.tcp(query, self.host, 5, self.port).answer for query in queries)
        return {str(data) for answer in answers for found in answer for data in found}

    def serves(self) -> bool:
        try:
            return bool(self.records(f"ns.{ZONE}"))
        except OSError, EOFError, dns.exception.DNSException:
            return False


@contextmanager
def knot(folder: Path, records: str, host: str = "127.0.0.1") -> Iterator[Knot]:
    """It runs in this thread's network, which may be that of a test's machine."""
    if not (program := find_program("knotd")):
        pytest.skip("knotd is missing; as root: apt-get install knot")
    with socket.create_server((host, 0)) as probe:
        server = Knot(host, probe.getsockname()[1])
    folder.mkdir()
    (folder / "zone").write_text(_HEAD + records)
    (folder / "knot.conf").write_text(_CONFIG.format(folder=folder, host=host, port=server.port, secret=SECRET))
    with subprocess.Popen([program, "-c", folder / "knot.conf"]) as process:
        try:
            wait_until("the zone", server.serves)
            yield server
        finally:
            process.kill()
