"""Certificates as an operator gets them from an authority, with a root and an intermediate."""

from __future__ import annotations

import time
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import NameOID

from argosy.drivers.ingress.x509 import key_pem

_SIGNS = x509.KeyUsage(True, False, False, False, False, True, True, False, False)  # data, certificates and CRLs


@dataclass(frozen=True)
class Pair:
    """A certificate and its key."""

    certificate: x509.Certificate
    key: Any

    @property
    def pem(self) -> bytes:
        return self.certificate.public_bytes(Encoding.PEM)

    @property
    def key_pem(self) -> bytes:
        return key_pem(self.key)


def make(
    name: str,
    *hosts: str | x509.GeneralName,
    issuer: Pair | None = None,
    days: tuple[float, float] = (-1, 90),
    now: float = 0.0,
    key: Any = None,
    extension: x509.ExtensionType | None = None,
    has_key_usage: bool = True,
) -> Pair:
    """A certificate that is valid between two ``days`` from now; one without ``hosts`` is an authority.

    An authority from ``openssl req -x509`` has no key usage.
    """
    key, moment = key or ec.generate_private_key(ec.SECP256R1()), datetime.fromtimestamp(now or time.time(), UTC)
    subject, signer = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)]), issuer.key if issuer else key
    builder = x509.CertificateBuilder(
        issuer.certificate.subject if issuer else subject,
        subject,
        key.public_key(),
        x509.random_serial_number(),
        *(moment.replace(tzinfo=None) + timedelta(days=day) for day in days),
    ).add_extension(x509.BasicConstraints(ca=not hosts, path_length=None), critical=True)
    # Python demands the identifiers of the keys, and an authority's key usage.
    builder = builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    builder = builder.add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), False)
    if has_key_usage and not hosts:
        builder = builder.add_extension(_SIGNS, critical=True)
    if hosts:
        names = [x509.DNSName(host) if isinstance(host, str) else host for host in hosts]
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    if extension is not None:
        builder = builder.add_extension(extension, critical=False)
    return Pair(builder.sign(signer, None if isinstance(signer, ed25519.Ed25519PrivateKey) else hashes.SHA256()), key)


def chain(*hosts: str) -> tuple[Pair, Pair, Pair]:
    """A server's certificate, the intermediate and the root."""
    root = make("Root")
    intermediate = make("Intermediate", issuer=root)
    return make(hosts[0], *hosts, issuer=intermediate), intermediate, root
