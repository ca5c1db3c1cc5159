"""The settings of a host's addresses with TLS."""

from __future__ import annotations

import asyncio
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from actors.operator.command import Command
from argosy.host.client_tls import ServerCertificate, client_tls
from argosy.host.config import ConfigError, HostConfig, load
from argosy.host.listeners import listen_addresses, member_of, tls_names
from argosy.host.membership import HostError, found_cluster
from transport import ca
from transport.identity import IdentityFolder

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


@pytest.mark.parametrize("has_key", [True, False], ids=["voter", "agent"])
def test_the_ports_get_a_new_certificate_after_four_months(
    has_key: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each pause of the task lasts 50 days.  The agent's first voter is down."""
    config, start, days, served = config_of(ADDRESS), ca.utc_now(), [0], []
    monkeypatch.setattr(ca, "utc_now", lambda: start + timedelta(days=days[0]))
    for name in ("host", "voter"):
        found_cluster(config, tmp_path / name)
    own, voter = (IdentityFolder(tmp_path / name / "identity", ca.utc_now) for name in ("host", "voter"))
    if not has_key:
        (own.folder / "ca.key").unlink()
    ports = client_tls(config, tmp_path / "host")

    async def status() -> Any:
        return SimpleNamespace(voters=["down", "up"])

    async def ask(machine: str, _: Command) -> Any:
        if machine == "down":
            raise ConnectionError
        return {"certificate": voter.sign_server(own.request(), ["h1"]), "names": ["h1"]}

    async def pause(_: float) -> None:
        served.append(round((ports.files.certificate_end() - start.timestamp()) / 86400) - ca.CERTIFICATE_DAYS)
        days[0] += 50
        if days[0] > 300:
            raise asyncio.CancelledError

    monkeypatch.setattr(asyncio, "sleep", pause)
    with pytest.raises(asyncio.CancelledError):
        ServerCertificate(own, ["h1"], status, ask).run().send(None)
    assert served == [0, 0, 0, 150, 150, 150, 300], "the day on which the certificate in use was signed"


def test_the_ports_get_a_valid_certificate_after_the_clock_was_ahead(tmp_path: Path, monkeypatch) -> None:
    today = ca.utc_now()
    found_cluster(config_of(ADDRESS), tmp_path)
    clock = [today, today + timedelta(days=300)]
    monkeypatch.setattr(ca, "utc_now", lambda: clock[-1])

    async def pause(_: float) -> None:
        clock.pop()
        if not clock:
            raise asyncio.CancelledError

    monkeypatch.setattr(asyncio, "sleep", pause)
    with pytest.raises(asyncio.CancelledError):
        ServerCertificate(IdentityFolder(tmp_path / "identity", ca.utc_now), ["h1"], None, None).run().send(None)
    validity = ca.validity((tmp_path / "identity/server.crt").read_bytes())
    assert validity.includes(today) and validity.includes(today + timedelta(days=600))
