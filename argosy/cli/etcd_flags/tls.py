"""The flags of TLS.  Those for peers are named like those for clients, with ``peer-`` in front."""

from __future__ import annotations

import re
import ssl
from dataclasses import replace
from pathlib import Path

from argosy.gateway.http.tls import PROTOCOLS, ClientTls
from argosy.host.membership import HostError
from kernel.util.host_port import host_of, is_loopback
from transport.peer_tls import PeerTls
from transport.tls import IdentityError
from transport.user_tls import TlsSettings, UserTls
lazy from transport.self_signed import keep_self_signed

from .urls import CLIENT_FLAGS, has_peer_tls, has_tls, listed
from .values import Flag, Flags, Kind

FLAGS = (
    Flag("cert-file", Kind.TEXT, "", "the certificate of the https:// client URLs; all files are reloaded"),
    Flag("key-file", Kind.TEXT, "", "the private key for --cert-file"),
    Flag("trusted-ca-file", Kind.TEXT, "", "clients need a certificate from one of these authorities"),
    Flag("client-cert-auth", Kind.BOOLEAN, "", "the common name of a client's certificate is its user"),
    Flag("client-crl-file", Kind.TEXT, "", "a list of revoked certificates of clients"),
    Flag("client-cert-allowed-hostname", Kind.LIST, "", "a client's certificate must be valid for one of these hosts"),
    Flag("auto-tls", Kind.BOOLEAN, "", "make a self-signed certificate for clients"),
    Flag("peer-cert-file", Kind.TEXT, "", "the certificate of the https:// peer URLs"),
    Flag("peer-key-file", Kind.TEXT, "", "the private key for --peer-cert-file"),
    Flag("peer-client-cert-file", Kind.TEXT, "", "another certificate for connections to other members"),
    Flag("peer-client-key-file", Kind.TEXT, "", "the private key for --peer-client-cert-file"),
    Flag("peer-trusted-ca-file", Kind.TEXT, "", "members need a certificate from one of these authorities"),
    Flag("peer-client-cert-auth", Kind.BOOLEAN, "", "do not start without --peer-trusted-ca-file"),
    Flag("peer-crl-file", Kind.TEXT, "", "a list of revoked certificates of members"),
    Flag("peer-cert-allowed-cn", Kind.LIST, "", "a member's certificate must have one of these common names"),
    Flag("peer-cert-allowed-hostname", Kind.LIST, "", "a member's certificate must be valid for one of these hosts"),
    Flag("peer-skip-client-san-verification", Kind.BOOLEAN, "", "members may connect from any address"),
    Flag("peer-auto-tls", Kind.BOOLEAN, "", "make a self-signed certificate for peers, and verify none"),
    Flag("self-signed-cert-validity", Kind.NUMBER, "1", "years for which self-signed certificates are valid"),
    Flag("tls-min-version", Kind.TEXT, "TLS1.2", "TLS1.2 or TLS1.3"),
    Flag("tls-max-version", Kind.TEXT, "", "TLS1.2 or TLS1.3"),
    Flag("cipher-suites", Kind.LIST, "", "the cipher suites of TLS 1.2, by their names in Go"),
)
HARMLESS = tuple(
    Flag(name, Kind.TEXT, "", "the JSON gateway needs no connection to its own member")
    for name in ("client-cert-file", "client-key-file")
)

_VERSIONS = {"TLS1.2": ssl.TLSVersion.TLSv1_2, "TLS1.3": ssl.TLSVersion.TLSv1_3}
_SUITES_OF_TLS_1_3 = ("TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256")
_SUITE = re.compile(
    r"TLS_(?:(ECDHE_(?:ECDSA|RSA)_)|RSA_)WITH_"
    r"(?:AES_(128|256)_(?:CBC|(GCM))_(SHA|SHA256|SHA384)|(CHACHA20_POLY1305)(?:_SHA256)?|(3DES_EDE_CBC|RC4_128)_SHA)"
)
#: The longest validity of a self-signed certificate, in years.
YEARS_MAX = 1000


def client_tls(flags: Flags, folder: Path) -> ClientTls | None:
    """The TLS of client and metrics URLs; None if none of them has it.  Raises :class:`HostError`."""
    names = (*CLIENT_FLAGS, "listen-metrics-urls")
    secure = [address for flag in names for address in listed(flags, flag, with_tls=True)]
    for address in (address for flag in CLIENT_FLAGS for address in listed(flags, flag, with_tls=False)):
        if flags.text("cert-file") or flags.is_on("auto-tls") or flags.is_on("client-cert-auth"):
            flags.warnings.append(f"http://{address} serves clients without TLS, and asks for no certificate")
        elif not is_loopback(host_of(address)):
            flags.warnings.append(f"http://{address} serves clients over the network without TLS")
    if not any(has_tls(url) for flag in names for url in flags.words(flag)):
        return None
    settings = replace(
        _settings(flags, "", folder / "fixtures" / "client", secure),
        revocations=flags.text("client-crl-file"),
        host_names=tuple(flags.words("client-cert-allowed-hostname")),
        protocols=PROTOCOLS,
    )
    _need_authority(flags, "", "client-cert-auth", "client-crl-file", "client-cert-allowed-hostname")
    return ClientTls(_checked("clients", UserTls(settings)), names_users=flags.is_on("client-cert-auth"))


def peer_tls(flags: Flags, folder: Path, addresses: tuple[str, ...]) -> PeerTls | None:
    """The TLS between members; None if their URLs have none.  Raises :class:`HostError`."""
    is_secure = has_peer_tls(flags)
    exposed = [address for address in addresses if not is_loopback(host_of(address))]
    if exposed and not (is_secure and flags.text("peer-trusted-ca-file")):
        flags.warnings.append(
            f"whoever reaches {exposed[0]} can read and change the whole store; "
            "https:// peer URLs with --peer-trusted-ca-file admit only members"
        )
    if not is_secure:
        if flags.text("peer-cert-file") or flags.is_on("peer-auto-tls"):
            flags.warnings.append("the peer URLs are http://, so the certificates for peers are not used")
        return None
    server = replace(
        _settings(flags, "peer-", folder / "fixtures" / "peer", list(addresses)),
        revocations=flags.text("peer-crl-file"),
        common_names=tuple(flags.words("peer-cert-allowed-cn")),
        host_names=tuple(flags.words("peer-cert-allowed-hostname")),
    )
    checks = ("peer-client-cert-auth", "peer-crl-file", "peer-cert-allowed-cn", "peer-cert-allowed-hostname")
    _need_authority(flags, "peer-", *checks)
    own_client = _pair(flags, "peer-client-")
    client = replace(server, is_lenient=not flags.text("peer-cert-file"))
    if own_client is not None:  # the allowed names are those of such certificates, not of the servers'
        client = replace(client, certificate=own_client[0], key=own_client[1], common_names=(), host_names=())
    return PeerTls(
        _checked("peers", UserTls(server)),
        _checked("peers", UserTls(client, is_server=False)),
        checks_addresses=not flags.is_on("peer-skip-client-san-verification"),
        accepts_nameless=own_client is not None or bool(server.common_names),
    )


def _settings(flags: Flags, prefix: str, fixtures: Path, addresses: list[str]) -> TlsSettings:
    """What clients and peers have in common."""
    least = _version(flags, "tls-min-version")
    most = _version(flags, "tls-max-version")
    if flags.text("tls-max-version") and least > most:
        raise flags.invalid("tls-max-version", "--tls-min-version or later")
    ciphers = _ciphers(flags, least)
    pair = _pair(flags, prefix)
    if pair is None and flags.is_on(f"{prefix}auto-tls"):
        pair = _self_signed(flags, fixtures, addresses)
    if pair is None:
        raise HostError(f"an https:// URL needs --{prefix}cert-file and --{prefix}key-file, or --{prefix}auto-tls")
    authority = flags.text(f"{prefix}trusted-ca-file")
    return TlsSettings(*pair, authority, min_version=least, max_version=most, ciphers=ciphers)


def _pair(flags: Flags, prefix: str) -> tuple[str, str] | None:
    certificate = flags.text(f"{prefix}cert-file")
    key = flags.text(f"{prefix}key-file")
    if bool(certificate) != bool(key):
        raise HostError(f"--{prefix}cert-file and --{prefix}key-file must be given together")
    return (certificate, key) if certificate else None


def _need_authority(flags: Flags, prefix: str, *names: str) -> None:
    """etcd would accept the certificates of every public authority, or check none."""
    for name in names:
        is_given = flags.is_on(name) if name.endswith("-auth") else bool(flags.text(name))
        if is_given and not flags.text(f"{prefix}trusted-ca-file"):
            raise HostError(f"--{name} needs --{prefix}trusted-ca-file, with the authority that signs the certificates")


def _checked(whom: str, tls: UserTls) -> UserTls:
    try:
        tls.check()
    except IdentityError as error:
        raise HostError(f"TLS for {whom}: {error}") from None
    return tls


def _self_signed(flags: Flags, fixtures: Path, addresses: list[str]) -> tuple[str, str]:
    years = flags.number("self-signed-cert-validity", least=1)
    if years > YEARS_MAX:
        raise flags.invalid("self-signed-cert-validity", f"at most {YEARS_MAX} years")
    try:
        return keep_self_signed(fixtures, [host_of(address) for address in addresses], 365 * years)
    except (OSError, IdentityError) as error:
        raise HostError(f"no self-signed certificate can be made in {fixtures}: {error}") from None


def _version(flags: Flags, name: str) -> ssl.TLSVersion:
    version = _VERSIONS.get(flags.text(name)) if flags.text(name) else ssl.TLSVersion.MAXIMUM_SUPPORTED
    if version is None:
        raise flags.invalid(name, " or ".join(_VERSIONS))
    return version


def _ciphers(flags: Flags, least: ssl.TLSVersion) -> str:
    """``--cipher-suites`` in OpenSSL's syntax.  As in Go, those of TLS 1.3 cannot be chosen."""
    suites = flags.words("cipher-suites")
    if suites and least >= ssl.TLSVersion.TLSv1_3:
        raise HostError("--cipher-suites applies to TLS 1.2, which --tls-min-version excludes")
    names = []
    for suite in (suite for suite in suites if suite not in _SUITES_OF_TLS_1_3):
        found = _SUITE.fullmatch(suite)
        if found is None:
            raise HostError(f"--cipher-suites: {suite!r} is not a name like TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256")
        exchange, bits, mode, digest, chacha, broken = found.groups()
        if broken:
            flags.warnings.append(f"--cipher-suites: {suite} is insecure, and is not offered")
        else:
            cipher = chacha or "_".join(filter(None, (f"AES{bits}", mode, digest)))
            names.append(f"{exchange or ''}{cipher}".replace("_", "-"))
    if not suites:
        return ""
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).set_ciphers(":".join(names))
    except ssl.SSLError:
        raise HostError(
            "--cipher-suites has no usable suite for TLS 1.2; add one, or use --tls-min-version TLS1.3"
        ) from None
    return ":".join(names)
