"""The TLS flags of the ``etcd`` entry point."""

from __future__ import annotations

import ssl
from pathlib import Path

import pytest

from argosy.cli.etcd_flags import member, tls
from argosy.cli.etcd_flags.parsing import parse
from argosy.cli.etcd_flags.values import Flags
from argosy.host.membership import HostError

from ...outside.etcd_pki import Authority

CLIENTS = "--listen-client-urls=https://127.0.0.1:2379 --cert-file=s.crt --key-file=s.key"
PEERS = "--listen-peer-urls=https://127.0.0.1:2380 --peer-cert-file=s.crt --peer-key-file=s.key"


@pytest.fixture(autouse=True)
def _files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    Authority(tmp_path).issue("s", "127.0.0.1")
    monkeypatch.chdir(tmp_path)


def read(line: str) -> tuple[Flags, tls.ClientTls | None, tls.PeerTls | None]:
    flags = parse(line.split(), {})
    member.host_config(flags)
    return flags, tls.client_tls(flags, Path("data")), tls.peer_tls(flags, Path("data"), member.peer_addresses(flags))


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("--listen-client-urls=https://127.0.0.1:2379", "needs --cert-file and --key-file"),
        ("--listen-peer-urls=https://127.0.0.1:2380 --peer-key-file=s.key", "must be given together"),
        (f"{CLIENTS} --client-cert-auth", "--client-cert-auth needs --trusted-ca-file"),
        (f"{PEERS} --peer-cert-allowed-cn=a", "needs --peer-trusted-ca-file"),
        (f"{CLIENTS} --trusted-ca-file=none.crt", "TLS for clients: none.crt cannot be read"),
        (f"{CLIENTS} --trusted-ca-file=ca.crt --client-crl-file=s.crt", "not a complete certificate revocation list"),
        (f"{PEERS} --initial-cluster=default=https://127.0.0.1:2380,b=http://127.0.0.1:1", "all members use TLS"),
        (f"{CLIENTS} --tls-min-version=TLS1.1", "is not TLS1.2 or TLS1.3"),
        (f"{CLIENTS} --tls-min-version=TLS1.3 --tls-max-version=TLS1.2", "--tls-min-version or later"),
        (f"{CLIENTS} --cipher-suites=ALL", "'ALL' is not a name like"),
        (f"{CLIENTS} --cipher-suites=TLS_RSA_WITH_RC4_128_SHA", "no usable suite"),
    ],
)
def test_a_mistake_prevents_the_start(line: str, error: str) -> None:
    with pytest.raises(HostError, match=error):
        read(line)


def test_an_authority_makes_certificates_necessary_and_client_cert_auth_makes_them_users() -> None:
    seen = []
    for more in ("", "--trusted-ca-file=ca.crt", "--trusted-ca-file=ca.crt --client-cert-auth"):
        clients = read(f"{CLIENTS} {more}")[1]
        assert clients is not None
        seen.append((clients.files.context().verify_mode, clients.names_users))
    assert seen == [(ssl.CERT_NONE, False), (ssl.CERT_REQUIRED, False), (ssl.CERT_REQUIRED, True)]


def test_cipher_suites_have_gos_names() -> None:
    names = {
        "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256": "ECDHE-RSA-AES128-GCM-SHA256",
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305": "ECDHE-ECDSA-CHACHA20-POLY1305",
        "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA": "ECDHE-RSA-AES256-SHA",
        "TLS_RSA_WITH_AES_256_GCM_SHA384": "AES256-GCM-SHA384",
    }
    clients = read(f"{CLIENTS} --cipher-suites=TLS_AES_128_GCM_SHA256,{','.join(names)}")[1]
    assert clients is not None
    offered = [suite["name"] for suite in clients.files.context().get_ciphers() if suite["protocol"] != "TLSv1.3"]
    assert offered == list(names.values())


def test_self_signed_certificates_are_kept_and_not_verified() -> None:
    line = "--listen-client-urls=https://0.0.0.0:1 --auto-tls --listen-peer-urls=https://0.0.0.0:2 --peer-auto-tls"
    flags, _, peers = read(line)
    assert peers is not None
    assert peers.client.context().verify_mode == ssl.CERT_NONE
    assert "whoever reaches 0.0.0.0:2 can read and change" in flags.warnings[0]
    first = Path("data/fixtures/client/cert.pem").read_bytes()
    read(line)
    assert Path("data/fixtures/client/cert.pem").read_bytes() == first


def test_urls_without_tls_use_no_certificates_and_say_so() -> None:
    flags, clients, peers = read("--cert-file=none --key-file=none --peer-cert-file=none")
    assert (clients, peers, len(flags.warnings)) == (None, None, 2)


def test_every_address_of_ipv6_includes_those_of_ipv4() -> None:
    flags = read("--listen-client-urls=http://[::]:1 --listen-peer-urls=http://[::]:2")[0]
    assert member.host_config(flags).client == ["[::]:1", "0.0.0.0:1"]
    assert member.peer_addresses(flags) == ("[::]:2", "0.0.0.0:2")


def test_a_member_listens_at_its_advertised_url_unless_it_is_told() -> None:
    advertised = "--initial-advertise-peer-urls=http://localhost:7001"
    assert member.peer_addresses(read(advertised)[0]) == ("127.0.0.1:7001",)
    told = read(f"{advertised} --listen-peer-urls=http://127.0.0.2:1,http://[::1]:2")[0]
    assert (member.peer_addresses(told), member.host_config(told).transport) == (
        ("127.0.0.2:1", "[::1]:2"),
        "127.0.0.1:7001",
    )
