"""The settings of a host's addresses with TLS."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from host.client_tls import client_tls
from host.config import ConfigError, HostConfig, load
from host.listeners import listen_addresses, member_of, tls_names
from host.membership import HostError

ADDRESS = {"client-tls": ["0.0.0.0:2379"]}


def config_of(flags: dict[str, Any]) -> HostConfig:
    return load(None, {"name": "h1", "data-dir": "d", "transport": "10.0.0.1:7001", **flags})


@pytest.mark.parametrize(
    ("flags", "problem"),
    [
        ({"tls-client-ca": "ca.crt"}, "--tls-client-ca: only with --client-tls"),
        ({**ADDRESS, "tls-key": "a.key"}, "must be given together"),
        ({**ADDRESS, "tls-crl": "a.crl"}, "only with --tls-client-ca"),
        ({**ADDRESS, "tls-name": ["*.test"]}, "not an IP address or a host name"),
        ({"client-tls": ["127.0.0.1:4001"]}, "has this address already"),
        ({"client": ["https://10.0.0.1:2379"]}, "--client-tls HOST:PORT serves"),
    ],
)
def test_a_mistake_is_named(flags: dict[str, Any], problem: str) -> None:
    with pytest.raises(ConfigError, match=problem):
        config_of(flags)


def test_the_network_may_reach_tls_and_units_keep_their_address() -> None:
    config = config_of(ADDRESS)
    assert listen_addresses(config) == [("127.0.0.1", 4001)]
    assert tls_names(config) == ["10.0.0.1", "h1", "localhost", "127.0.0.1", "::1"]
    assert member_of(config)[2] == "http://127.0.0.1:4001,https://10.0.0.1:2379"


def test_a_missing_file_prevents_the_start(tmp_path: Path) -> None:
    config = config_of({**ADDRESS, "tls-certificate": str(tmp_path / "a.crt"), "tls-key": "a.key"})
    with pytest.raises(HostError, match=r"a\.crt cannot be read"):
        client_tls(config, tmp_path)
