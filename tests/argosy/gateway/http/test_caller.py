"""Requests that a browser sends for another web site are told apart by their ``Host`` and ``Origin``."""

from __future__ import annotations

import pytest

from argosy.gateway.http.caller import foreign

NAMES = frozenset({"node1", "node1.example"})


@pytest.mark.parametrize(
    "host",
    [
        "",
        "127.0.0.1:4001",
        "10.0.0.1",
        "[::1]:4001",
        "[::1]",
        "localhost",
        "LOCALHOST:4001",
        "localhost.:1",
        "Node1:80",
    ],
)
def test_names_and_addresses_of_this_host_are_accepted(host: str) -> None:
    """Addresses, ``localhost``, configured names, and none at all (HTTP/1.0)."""
    assert not foreign("PUT", host, "", NAMES)


@pytest.mark.parametrize(
    "host", ["evil.example:4001", "node1.evil.example", "127.0.0.1.evil.example", "localhost.x", ":"]
)
def test_other_hosts_are_refused(host: str) -> None:
    """Also for reading: a name of somebody else's may lead to loopback (DNS rebinding)."""
    assert "is not a name of this host" in foreign("GET", host, "", NAMES)


@pytest.mark.parametrize("origin", ["http://evil.example", "null", "http://127.0.0.1:8080", "http://127.0.0.1"])
def test_writes_from_other_origins_are_refused(origin: str) -> None:
    """A form or a script of another site can send ``POST`` without asking first."""
    assert "cannot change anything" in foreign("POST", "127.0.0.1:4001", origin, NAMES)
    assert not foreign("GET", "127.0.0.1:4001", origin, NAMES)
    assert not foreign("POST", "127.0.0.1:4001", "http://127.0.0.1:4001", NAMES)
