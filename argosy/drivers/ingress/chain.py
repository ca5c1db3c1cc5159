"""Puts an operator's certificate, chain and key in order, and refuses what HAProxy or its clients would refuse."""

from __future__ import annotations

from dataclasses import replace
from datetime import UTC, datetime

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.x509.oid import ExtendedKeyUsageOID, PublicKeyAlgorithmOID

from argosy_core.rules.ingress.certificates.issuer import Issued
from argosy_core.rules.ingress.certificates.records import BUNDLE_BYTES_MAX, Source

from .certificate_files import UNREADABLE, Contents
from .x509 import common_name, describe, hosts_in

RSA_BITS_MIN = 2048
_ALGORITHMS = (PublicKeyAlgorithmOID.RSAES_PKCS1_v1_5, PublicKeyAlgorithmOID.EC_PUBLIC_KEY)
_CURVES = (ec.SECP256R1, ec.SECP384R1, ec.SECP521R1)
_KEY_TYPES = f"use RSA with at least {RSA_BITS_MIN} bits, or ECDSA on P-256, P-384 or P-521"


def assemble(contents: Contents, now: float) -> Issued:
    """The certificate of the key, followed by its issuers; raises ``ValueError``."""
    for certificate, name in contents.certificates.items():
        try:  # the parts of a certificate are parsed on first use
            _ = certificate.subject, certificate.issuer, certificate.extensions, certificate.public_key()
            _ = certificate.signature_hash_algorithm
        except (*UNREADABLE, x509.UnsupportedGeneralNameType, TypeError, KeyError) as error:
            raise ValueError(f"{name}: a certificate cannot be read: {error}") from None
    moment = datetime.fromtimestamp(now, UTC)
    key, leaf = _pair(contents, moment)
    _check_leaf(leaf, contents.certificates[leaf], moment)
    chain, warnings = _chain(leaf, contents, moment)
    for certificate in chain:
        _check_strength(certificate, contents.certificates[certificate])
    issued = describe(Source.OPERATOR, hosts_in(leaf)[0], chain, key)
    if len(issued.pem) > BUNDLE_BYTES_MAX:
        raise ValueError(f"bundle_bytes_max: chain and key have {len(issued.pem)} bytes, more than {BUNDLE_BYTES_MAX}")
    return replace(issued, warnings=tuple(warnings))


def _pair(contents: Contents, now: datetime) -> tuple[PrivateKeyTypes, x509.Certificate]:
    """The only key, and its best certificate: a key may have been used for several."""
    if not contents.certificates:
        raise ValueError("the files have a private key but no certificate; give both")
    if not contents.keys:
        raise ValueError("the files have no private key; give the file of the certificate's key as well")
    if len(contents.keys) > 1:
        files = ", ".join(name for _, name in contents.keys)
        raise ValueError(f"there are several private keys ({files}); add one certificate at a time")
    [(key, key_file)] = contents.keys
    own = [certificate for certificate in contents.certificates if certificate.public_key() == key.public_key()]
    if not own:
        files = ", ".join(dict.fromkeys(contents.certificates.values()))
        remedy = "give the key that the certificate was requested with"
        raise ValueError(f"the key in {key_file} does not belong to any certificate in {files}; {remedy}")
    return key, max(own, key=lambda one: (_is_valid(one, now), one.not_valid_after_utc))


def _is_valid(certificate: x509.Certificate, now: datetime) -> bool:
    return certificate.not_valid_before_utc <= now < certificate.not_valid_after_utc


def _check_leaf(leaf: x509.Certificate, name: str, now: datetime) -> None:
    if now >= leaf.not_valid_after_utc:
        raise ValueError(f"{name}: the certificate expired on {leaf.not_valid_after_utc:%F %R} UTC; get a new one")
    if now < leaf.not_valid_before_utc:
        start = f"{leaf.not_valid_before_utc:%F %R} UTC"
        raise ValueError(f"{name}: the certificate is not valid before {start}; add it then, or correct the clock")
    if not hosts_in(leaf):
        remedy = "clients ignore the common name, so get one with subjectAltName=DNS:HOST"
        raise ValueError(f"{name}: the certificate names no host; {remedy}")
    purposes = next((e.value for e in leaf.extensions if isinstance(e.value, x509.ExtendedKeyUsage)), None)
    if purposes is not None and ExtendedKeyUsageOID.SERVER_AUTH not in purposes:
        raise ValueError(f"{name}: the certificate is not for servers; get one with extendedKeyUsage=serverAuth")
    if leaf.public_key_algorithm_oid not in _ALGORITHMS:
        raise ValueError(f"{name}: browsers do not accept this type of key; {_KEY_TYPES}")


def _check_strength(certificate: x509.Certificate, name: str) -> None:
    """OpenSSL's security level 2, which Debian's HAProxy enforces, and the curves of TLS 1.3."""
    key = certificate.public_key()
    place = f"{name}: the certificate of {common_name(certificate.subject)}"
    if isinstance(key, rsa.RSAPublicKey) and key.key_size < RSA_BITS_MIN:
        raise ValueError(f"{place} has a key of {key.key_size} bits; {_KEY_TYPES}")
    if isinstance(key, ec.EllipticCurvePublicKey) and not isinstance(key.curve, _CURVES):
        raise ValueError(f"{place} has a key on the curve {key.curve.name}; {_KEY_TYPES}")
    digest = certificate.signature_hash_algorithm
    if isinstance(digest, (hashes.MD5, hashes.SHA1)):
        raise ValueError(f"{place} is signed with {digest.name.upper()}; get one that is signed with SHA-256")


def _chain(leaf: x509.Certificate, contents: Contents, now: datetime) -> tuple[list[x509.Certificate], list[str]]:
    """The certificates to send, and warnings.  The root is left out: a client must have it already."""
    chain = [leaf]
    others = [certificate for certificate in contents.certificates if certificate != leaf]
    while chain[-1].issuer != chain[-1].subject:
        issuers = [one for one in others if _is_valid(one, now) and _has_signed(one, chain[-1])]
        if not issuers:
            break
        # A cross-signed certificate is preferred to the root with the same key, for clients that lack that root.
        chain.append(max(issuers, key=lambda one: (one.issuer != one.subject, one.not_valid_after_utc)))
        others = [one for one in others if one not in issuers]
    warnings = [
        f"{contents.certificates[one]}: the certificate of {common_name(one.subject)} is left out, because it is "
        + ("not part of the chain" if _is_valid(one, now) else "not valid now")
        for one in others
    ]
    if len(chain) == 1 and leaf.issuer != leaf.subject:
        issuer = common_name(leaf.issuer)
        warnings.append(f"the certificate of the issuer, {issuer}, is missing; unless clients trust it, add the chain")
    return [leaf, *(one for one in chain[1:] if one.issuer != one.subject)], warnings


def _has_signed(issuer: x509.Certificate, certificate: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except (*UNREADABLE, TypeError, InvalidSignature):
        return False
    return True
