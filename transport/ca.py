"""The cluster's certificate authority: creates it, and signs certificates for machines and clients.

A module of its own because few programs sign anything, and ``cryptography`` takes long to load.
"""

from __future__ import annotations

import datetime
from dataclasses import dataclass
from ipaddress import ip_address

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from .tls import Identity, IdentityError

#: Days a machine's or client's certificate is good for.
CERTIFICATE_DAYS = 365
#: How long before it is signed a certificate begins, for clocks that differ.
BACKDATED = datetime.timedelta(days=1)
#: Days the authority is good for.
AUTHORITY_DAYS = 3650
#: Days before its end at which an authority gets a successor.  The successor signs nothing until it is
#: CERTIFICATE_DAYS old: by then every valid certificate was issued, or renewed, beside a list that has it.
SUCCESSOR_DAYS = 2 * CERTIFICATE_DAYS + 60
#: Authorities that are trusted at a time.
AUTHORITIES_MAX = 8
#: The names by which every machine reaches itself.
LOOPBACK_NAMES = ("localhost", "127.0.0.1", "::1")
#: The role in a certificate for HTTP and gRPC clients to verify; no peer of the transport has it.
SERVER = "server"
#: Errors of reading a certificate, a request or a key.
_UNREADABLE = (ValueError, TypeError, UnsupportedAlgorithm, x509.InvalidVersion)
#: Strict clients, such as Python's, require it of an authority.
_SIGNS_CERTIFICATES = x509.KeyUsage(
    digital_signature=False,
    content_commitment=False,
    key_encipherment=False,
    data_encipherment=False,
    key_agreement=False,
    key_cert_sign=True,
    crl_sign=True,
    encipher_only=False,
    decipher_only=False,
)


def utc_now() -> datetime.datetime:
    """The wall clock; tests hand in another one."""
    return datetime.datetime.now(datetime.UTC)


def _key_pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def _name(common: str, unit: str) -> x509.Name:
    return x509.Name(
        [
            x509.NameAttribute(NameOID.ORGANIZATION_NAME, "argosy"),
            x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, unit),
            x509.NameAttribute(NameOID.COMMON_NAME, common),
        ]
    )


def _validity(days: int, now: datetime.datetime | None) -> tuple[datetime.datetime, datetime.datetime]:
    now = now or utc_now()
    return now - BACKDATED, now + datetime.timedelta(days=days)


def make_authority(cluster: str, now: datetime.datetime | None = None) -> tuple[bytes, bytes]:
    """A new authority: (certificate, key) in PEM."""
    key = ec.generate_private_key(ec.SECP256R1())
    start, end = _validity(AUTHORITY_DAYS, now)
    name = _name(cluster, "authority")
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(start)
        .not_valid_after(end)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_SIGNS_CERTIFICATES, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )
    return certificate.public_bytes(serialization.Encoding.PEM), _key_pem(key)


def make_request(key: bytes | None = None) -> tuple[bytes, bytes]:
    """A signing request for a key, or for a new one: (request, key) in PEM."""
    private = ec.generate_private_key(ec.SECP256R1()) if key is None else _load_key(key)
    request = (
        x509.CertificateSigningRequestBuilder().subject_name(_name("request", "request")).sign(private, hashes.SHA256())
    )
    return request.public_bytes(serialization.Encoding.PEM), key or _key_pem(private)


def _load_key(key: bytes) -> ec.EllipticCurvePrivateKey:
    private = serialization.load_pem_private_key(key, None)
    if not isinstance(private, ec.EllipticCurvePrivateKey):
        raise IdentityError("a key of this cluster is an ECDSA key")
    return private


def _load_request(request: bytes) -> x509.CertificateSigningRequest:
    try:
        csr = x509.load_pem_x509_csr(request)
        is_signed = csr.is_signature_valid
        key = csr.public_key()
    except _UNREADABLE as error:
        raise IdentityError(f"not a signing request: {error}") from None
    if not is_signed:
        raise IdentityError("the signing request is not signed by its own key")
    if not isinstance(key, ec.EllipticCurvePublicKey):
        raise IdentityError("the signing request is not for an ECDSA key")
    return csr


def sign(
    authority: bytes,
    authority_key: bytes,
    request: bytes,
    common: str,
    role: str,
    now: datetime.datetime | None = None,
    lasts_until: datetime.datetime | None = None,
) -> bytes:
    """A certificate for the request's key; name and role are the signer's decision.

    It is valid for a year, or to ``lasts_until`` if that is later.
    """
    usages = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH])
    return _sign(authority, authority_key, request, _name(common, role), [usages], now, lasts_until)


def sign_server(
    authority: bytes,
    authority_key: bytes,
    request: bytes,
    hosts: list[str],
    now: datetime.datetime | None = None,
    lasts_until: datetime.datetime | None = None,
) -> bytes:
    """A certificate that proves a server to be one of ``hosts``, and is good for nothing else."""
    extensions = [x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), alternative_names(hosts)]
    return _sign(authority, authority_key, request, _name(SERVER, SERVER), extensions, now, lasts_until)


def alternative_names(hosts: list[str]) -> x509.SubjectAlternativeName:
    """The extension for some IP addresses and host names; raises :class:`IdentityError`."""
    names: list[x509.GeneralName] = []
    for host in dict.fromkeys(hosts):
        try:
            names.append(x509.IPAddress(ip_address(host)))
        except ValueError:
            if not host.isascii():
                raise IdentityError(f"the host name {host!r} is not in ASCII") from None
            names.append(x509.DNSName(host))
    return x509.SubjectAlternativeName(names)


def is_of_cluster(certificate: bytes) -> bool:
    """Whether the authority of some cluster has signed a certificate, by its issuer's name."""
    issuer = _authorities(certificate)[0].issuer
    fields = (NameOID.ORGANIZATION_NAME, NameOID.ORGANIZATIONAL_UNIT_NAME)
    return [name.value for field in fields for name in issuer.get_attributes_for_oid(field)] == ["argosy", "authority"]


def _sign(
    authority: bytes,
    authority_key: bytes,
    request: bytes,
    subject: x509.Name,
    extensions: list[x509.ExtensionType],
    now: datetime.datetime | None,
    lasts_until: datetime.datetime | None,
) -> bytes:
    issuer = x509.load_pem_x509_certificate(authority)
    csr = _load_request(request)
    start, end = _validity(CERTIFICATE_DAYS, now)
    end = max(end, lasts_until or end)
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer.subject)
        .public_key(csr.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(start)
        .not_valid_after(min(end, issuer.not_valid_after_utc))
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer.public_key()),  # type: ignore[arg-type]
            critical=False,
        )
    )
    for extension in extensions:
        builder = builder.add_extension(extension, critical=False)
    return builder.sign(_load_key(authority_key), hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


def issue(authority: bytes, authority_key: bytes, common: str, role: str) -> Identity:
    """A key and certificate made in one place (local clusters, bootstrap)."""
    request, key = make_request()
    return Identity(authority, sign(authority, authority_key, request, common, role), key)


# -- several authorities at a time: the next one is trusted long before the last one ends ------------


@dataclass(frozen=True, slots=True)
class Validity:
    """When a certificate begins and ends."""

    start: datetime.datetime
    end: datetime.datetime

    def is_due(self, now: datetime.datetime) -> bool:
        """Whether a certificate is due for renewal: a third of its time, or of the usual time, has passed."""
        usual = datetime.timedelta(days=CERTIFICATE_DAYS) + BACKDATED
        return now >= self.start + min(self.end - self.start, usual) / 3

    def includes(self, now: datetime.datetime) -> bool:
        """Return whether the certificate has begun, and has not ended."""
        return self.start <= now < self.end


def validity(certificate: bytes) -> Validity:
    """Of one certificate in PEM; raises :class:`IdentityError`."""
    try:
        parsed = x509.load_pem_x509_certificate(certificate)
    except _UNREADABLE as error:
        raise IdentityError(f"not a certificate: {error}") from None
    return Validity(parsed.not_valid_before_utc, parsed.not_valid_after_utc)


def common_name(certificate: bytes) -> str:
    """The name in a certificate that :func:`validity` accepts; empty if it has none."""
    names = x509.load_pem_x509_certificate(certificate).subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    return str(names[0].value) if names else ""


def _authorities(certificates: bytes) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(certificates)
    except _UNREADABLE as error:
        raise IdentityError(f"the certificates of the authorities cannot be read: {error}") from None


def split(certificates: bytes) -> list[bytes]:
    """The certificates of a list, each in PEM."""
    return [one.public_bytes(serialization.Encoding.PEM) for one in _authorities(certificates)]


def merge(certificates: bytes, others: bytes, now: datetime.datetime) -> bytes:
    """The authorities of both lists that have not ended, oldest first."""
    known = {
        one.public_bytes(serialization.Encoding.PEM): one
        for one in (*_authorities(certificates), *_authorities(others))
        if one.not_valid_after_utc > now
    }
    if len(known) > AUTHORITIES_MAX:
        raise IdentityError(f"authorities_max: {AUTHORITIES_MAX} authorities are trusted at a time, not {len(known)}")
    return b"".join(pem for pem, one in sorted(known.items(), key=lambda p: (p[1].not_valid_before_utc, p[0])))


def _keys(keys: bytes) -> dict[bytes, bytes]:
    """The private keys of a list, by their public ones."""
    end = b"-----END PRIVATE KEY-----\n"
    found = [part + end for part in keys.split(end) if part.strip()]
    return {_public(_load_key(key).public_key()): key for key in found}


def _public(key: object) -> bytes:
    assert isinstance(key, ec.EllipticCurvePublicKey)
    return key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)


def merge_keys(certificates: bytes, keys: bytes, others: bytes) -> bytes:
    """The keys of both lists that belong to these authorities, in their order."""
    known = {**_keys(others), **_keys(keys)}
    owners = [_public(one.public_key()) for one in _authorities(certificates)]
    return b"".join(known[owner] for owner in owners if owner in known)


def signer(certificates: bytes, keys: bytes, now: datetime.datetime) -> tuple[bytes, bytes] | None:
    """(certificate, key) of the authority that signs now; None without any key.

    The youngest that everybody knows by now, else the oldest.
    """
    known = _keys(keys)
    mine = [
        one
        for one in _authorities(certificates)
        if _public(one.public_key()) in known and one.not_valid_before_utc <= now < one.not_valid_after_utc
    ]
    mine.sort(key=lambda one: one.not_valid_before_utc)
    known_by_all = [
        one for one in mine if now - one.not_valid_before_utc >= datetime.timedelta(days=CERTIFICATE_DAYS + 1)
    ]
    if not mine:
        return None
    chosen = known_by_all[-1] if known_by_all else mine[0]
    return chosen.public_bytes(serialization.Encoding.PEM), known[_public(chosen.public_key())]


def needs_successor(certificates: bytes, keys: bytes, now: datetime.datetime) -> bool:
    """Whether the youngest authority with a key ends so soon that the next one has to be made."""
    known = _keys(keys)
    ends = [one.not_valid_after_utc for one in _authorities(certificates) if _public(one.public_key()) in known]
    return bool(ends) and max(ends) - now < datetime.timedelta(days=SUCCESSOR_DAYS)


def make_successor(certificates: bytes, now: datetime.datetime) -> tuple[bytes, bytes]:
    """The next authority of the same cluster: (certificate, key)."""
    [name] = _authorities(certificates)[0].subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    return make_authority(str(name.value), now)


def holder(certificates: bytes, certificate: bytes, request: bytes, now: datetime.datetime) -> tuple[str, str]:
    """(name, role) in a valid certificate whose key signed the request; raises :class:`IdentityError`."""
    try:
        parsed = x509.load_pem_x509_certificate(certificate)
    except _UNREADABLE as error:
        raise IdentityError(f"not a certificate: {error}") from None
    if not is_valid(certificates, certificate, now):
        raise IdentityError("the certificate has ended, or is not signed by this cluster's authority")
    if _public(_load_request(request).public_key()) != _public(parsed.public_key()):
        raise IdentityError("the signing request is not signed by the key of the certificate")
    fields = (NameOID.COMMON_NAME, NameOID.ORGANIZATIONAL_UNIT_NAME)
    name, role = (str(parsed.subject.get_attributes_for_oid(field)[0].value) for field in fields)
    return name, role


def is_valid(certificates: bytes, certificate: bytes, now: datetime.datetime) -> bool:
    """Whether one of these authorities signed a certificate, and neither has ended."""
    parsed = x509.load_pem_x509_certificate(certificate)
    for one in _authorities(certificates):
        try:
            parsed.verify_directly_issued_by(one)
        except (*_UNREADABLE, InvalidSignature):
            continue
        if all(c.not_valid_before_utc <= now < c.not_valid_after_utc for c in (one, parsed)):
            return True
    return False
