"""HOST:PORT with names, IPv4 and IPv6, and the places that take it."""

from __future__ import annotations

import pytest

from argosy.cli.etcd_flags import member
from argosy.gateway import members
from argosy_core.rules.unitfile import parser, secrets
from argosy_core.rules.unitfile.container import section
from kernel.util.host_port import host_of, is_loopback, join_host_port, split_host_port


@pytest.mark.parametrize(
    ("host", "text"),
    [
        ("db.example", "db.example:80"),
        ("10.0.0.1", "10.0.0.1:80"),
        ("::1", "[::1]:80"),
        ("fe80::1%eth0", "[fe80::1%eth0]:80"),
    ],
)
def test_splitting_undoes_joining(host: str, text: str) -> None:
    assert join_host_port(host, 80) == text
    assert split_host_port(text) == (host, 80)
    assert host_of(text) == host_of(text.removesuffix(":80")) == host


def test_brackets_are_not_doubled() -> None:
    assert join_host_port("[fd00::1]", 80) == "[fd00::1]:80"


@pytest.mark.parametrize("text", ["", "host", "host:", "host:http", "host:65536", "host:²", "[::1]", "host:-1"])
def test_an_endpoint_needs_a_port(text: str) -> None:
    with pytest.raises(ValueError, match="HOST:PORT"):
        split_host_port(text)


def test_loopback_is_known_by_its_address_and_not_by_its_spelling() -> None:
    assert all(map(is_loopback, ["127.0.0.1", "127.8.0.1", "::1", "0:0:0:0:0:0:0:1", "localhost"]))
    assert not any(map(is_loopback, ["127.example.com", "::1:2", "::", "10.0.0.1", ""]))


def test_peer_urls_keep_their_brackets() -> None:
    assert members.address_of(["http://[fd00::1]:2380"]) == "[fd00::1]:2380"
    assert member.address_of("listen-peer-urls", "http://[::1]:2380") == "[::1]:2380"


@pytest.mark.parametrize("registry", ["[fd00::1]:5000", "[fd00::1]"])
def test_an_image_may_come_from_a_registry_at_an_ipv6_address(registry: str) -> None:
    spec = parser.load("app.container", f"[Container]\nImage={registry}/shop/app:1\n")[0].container
    assert spec is not None
    assert [secrets.registry_of_login(name) for name in section.secret_names(spec)] == [registry]
