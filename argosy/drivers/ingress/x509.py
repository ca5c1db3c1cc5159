"""Creates keys, the authority and internal certificates, and describes certificates.

``cryptography`` takes long to import, so only code that runs in a thread or in the command line imports this module.
"""

from __future__ import annotations

import base64
import hashlib
import re
import secrets
import ssl
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from argosy_core.rules.ingress.certificates.issuer import Issued
from argosy_core.rules.ingress.certificates.records import AUTHORITY_DAYS as _AUTHORITY_DAYS
from argosy_core.rules.ingress.certificates.records import AuthorityRecord, CertificateRecord, Source

from ..machine import linux

AUTHORITY_DAYS = _AUTHORITY_DAYS
INTERNAL_DAYS = 90
#: Apple's clients reject a certificate that is valid for more than 825 days.
INTERNAL_DAYS_MAX = 820
#: Certificates are valid from this long before they are signed, for clients whose clocks are behind.
BACKDATED = timedelta(hours=1)
#: The limit of a common name in RFC 5280.
_COMMON_NAME_MAX = 64
_HOST = re.compile(r"(?=.{1,253}\Z)(\*\.)?[a-z0-9_-]{1,63}(\.[a-z0-9_-]{1,63})*\Z")


def new_key() -> bytes:
    """An ECDSA key on P-256, in PEM."""
    return key_pem(ec.generate_private_key(ec.SECP256R1()))


def key_pem(key: PrivateKeyTypes) -> bytes:
    """A key as unencrypted PKCS #8."""
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def load_key(pem: bytes) -> ec.EllipticCurvePrivateKey:
    """The reverse of :func:`new_key`."""
    key = load_pem_private_key(pem, None)
    assert isinstance(key, ec.EllipticCurvePrivateKey)
    return key


def new_authority(now: float) -> tuple[AuthorityRecord, bytes]:
    """An authority and its key.  Its name is unique, so that a client can trust several clusters."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = _subject(f"Argosy ingress authority {secrets.token_hex(4)}")
    certificate = (
        _builder(name, name, key, now, AUTHORITY_DAYS)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_key_usage(is_authority=True), critical=True)
        .sign(key, hashes.SHA256())
    )
    pem = certificate.public_bytes(Encoding.PEM)
    fingerprint = certificate.fingerprint(hashes.SHA256())
    return AuthorityRecord(pem.decode(), fingerprint.hex(), certificate.not_valid_after_utc.timestamp()), key_pem(key)


def sign(
    authority: AuthorityRecord, authority_key: bytes, host: str, now: float, days: float = INTERNAL_DAYS
) -> Issued:
    """A server's certificate for a host name, with a new key."""
    issuer = x509.load_pem_x509_certificate(authority.certificate.encode())
    signer = load_key(authority_key)
    key = ec.generate_private_key(ec.SECP256R1())
    certificate = (
        _builder(_subject(host), issuer.subject, key, now, days)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_key_usage(is_authority=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(_alternative_name(host), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), critical=False)
        .sign(signer, hashes.SHA256())
    )
    return describe(Source.INTERNAL, host, [certificate], key)


def signing_request(host: str, key: bytes) -> x509.CertificateSigningRequest:
    """A request for a certificate of one host name."""
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    return builder.add_extension(_alternative_name(host), critical=False).sign(load_key(key), hashes.SHA256())


def describe(source: Source, name: str, chain: list[x509.Certificate], key: PrivateKeyTypes) -> Issued:
    """The record and the secret of a chain that begins with the certificate of ``key``."""
    leaf = chain[0]
    pem = b"".join(certificate.public_bytes(Encoding.PEM) for certificate in chain)
    record = CertificateRecord(
        source=source,
        name=name,
        hosts=hosts_in(leaf),
        issuer=common_name(leaf.issuer),
        fingerprint=hashlib.sha256(pem).hexdigest(),
        not_before=leaf.not_valid_before_utc.timestamp(),
        not_after=leaf.not_valid_after_utc.timestamp(),
        renewal_id=_renewal_id(leaf) if source is Source.ACME else "",
    )
    return Issued(record, pem + key_pem(key))


def check_loadable(pem: bytes) -> None:
    """Raise ``ValueError`` if OpenSSL refuses a chain and key: HAProxy would then refuse its whole configuration."""
    with open(linux.memfd_create("certificate"), "wb", buffering=0) as file:
        file.write(pem)
        try:
            ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(f"/proc/self/fd/{file.fileno()}")
        except ssl.SSLError as error:
            raise ValueError(f"OpenSSL refuses the certificate or its key ({error.reason or 'unreadable'})") from None


def hosts_in(certificate: x509.Certificate) -> tuple[str, ...]:
    """The host names that a certificate covers; malformed ones are left out."""
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return ()
    hosts = [name.lower().removesuffix(".") for name in names.get_values_for_type(x509.DNSName)]
    return tuple(dict.fromkeys(filter(_HOST.match, hosts)))


def common_name(name: x509.Name) -> str:
    """A short form of a subject or an issuer, for people."""
    found = name.get_attributes_for_oid(NameOID.COMMON_NAME)
    return (str(found[0].value) if found else name.rfc4514_string())[: 2 * _COMMON_NAME_MAX]


def _renewal_id(certificate: x509.Certificate) -> str:
    """RFC 9773, section 4.1: the authority's key identifier and the serial number, as DER encodes it."""
    try:
        authority = certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value.key_identifier
    except x509.ExtensionNotFound:
        return ""
    serial = certificate.serial_number.to_bytes(certificate.serial_number.bit_length() // 8 + 1, signed=True)
    parts = (authority, serial) if authority else ()
    return ".".join(base64.urlsafe_b64encode(part).decode().rstrip("=") for part in parts)


def _subject(common: str) -> x509.Name:
    names = [x509.NameAttribute(NameOID.COMMON_NAME, common)] if len(common) <= _COMMON_NAME_MAX else []
    return x509.Name([x509.NameAttribute(NameOID.ORGANIZATION_NAME, "Argosy"), *names])


def _alternative_name(host: str) -> x509.SubjectAlternativeName:
    return x509.SubjectAlternativeName([x509.DNSName(host)])


def _builder(
    subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePrivateKey, now: float, days: float
) -> x509.CertificateBuilder:
    start = datetime.fromtimestamp(now, UTC)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(start - BACKDATED)
        .not_valid_after(start + timedelta(days=days))
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _key_usage(is_authority: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not is_authority,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=is_authority,
        crl_sign=is_authority,
        encipher_only=False,
        decipher_only=False,
    )
