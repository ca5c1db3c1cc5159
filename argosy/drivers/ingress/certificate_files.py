"""Finds the certificates and keys in files as authorities send them and people save them: PEM, DER and PKCS #12."""

from __future__ import annotations

import base64
import binascii
import re
import warnings
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import load_der_private_key, load_pem_private_key, pkcs7, pkcs12

from kernel.util.text import encoding_of

#: The most certificates and keys in the files of one command.
ITEMS_MAX = 20
#: Errors of reading a certificate or a key.
UNREADABLE = (ValueError, UnsupportedAlgorithm, x509.InvalidVersion, x509.DuplicateExtension)
_BEGIN = re.compile(r"-----BEGIN ([A-Z0-9 ]{1,40})-----")
#: The headers of a key that OpenSSL has encrypted in its traditional format.
_HEADER = re.compile(r"(?:Proc-Type|DEK-Info):[ \t]*[\w,-]+")
#: A SEQUENCE that begins with the version 3.
_PKCS12 = re.compile(rb"\x30(?:\x80|\x82..|\x83...)\x02\x01\x03", re.DOTALL)

#: Gives the passphrase of the file with this name; raises ``ValueError`` if there is none.
Passphrase = Callable[[str], bytes]


def no_passphrase(name: str) -> bytes:
    """For files that must not be encrypted."""
    raise ValueError(f"{name}: the key is encrypted; give its passphrase with --passphrase-file")


@dataclass(slots=True)
class Contents:
    """What files hold, without duplicates, each with the name of its file."""

    certificates: dict[x509.Certificate, str] = field(default_factory=dict)
    keys: list[tuple[PrivateKeyTypes, str]] = field(default_factory=list)

    def add(self, name: str, data: bytes, passphrase: Passphrase = no_passphrase) -> None:
        """Read a file; raises ``ValueError`` with its name."""
        # Only ASCII counts, so the text around the blocks may have any encoding.
        text = data.decode(encoding_of(data), "replace").replace("\0", "")
        with warnings.catch_warnings(action="ignore"):  # about encodings that OpenSSL accepts, too
            found = _read_pem(name, text, passphrase) if _BEGIN.search(text) else _read_binary(name, data, passphrase)
        for item in found:
            if isinstance(item, x509.Certificate):
                self.certificates.setdefault(item, name)
            elif all(key.public_key() != item.public_key() for key, _ in self.keys):
                self.keys.append((item, name))
        if len(self.certificates) + len(self.keys) > ITEMS_MAX:
            raise _too_many(name)


_Items = list[x509.Certificate | PrivateKeyTypes]


def _too_many(name: str) -> ValueError:
    return ValueError(f"{name}: items_max: more than {ITEMS_MAX} certificates and keys; give only one with its chain")


def _read_pem(name: str, text: str, passphrase: Passphrase) -> _Items:
    parts = _BEGIN.split(text)
    if len(parts) // 2 > ITEMS_MAX:
        raise _too_many(name)
    found: _Items = []
    for number, (label, rest) in enumerate(zip(parts[1::2], parts[2::2], strict=True), 1):
        place = f"{name}: block {number} ({label})"
        body, end, _ = rest.partition(f"-----END {label}-----")
        if not end:
            raise ValueError(f"{place} has no END line; the file was cut off")
        try:  # line breaks may be missing, indented, or written as \n in a variable
            der = base64.b64decode("".join(re.sub(r"\\[rn]", "", _HEADER.sub("", body)).split()), validate=True)
        except binascii.Error, ValueError:
            raise ValueError(f"{place} is not valid base64; copy it again") from None
        if label == "OPENSSH PRIVATE KEY":
            raise ValueError(f"{place} is a key for SSH, not the key of a certificate")
        if label.endswith("PRIVATE KEY"):
            pem = _block(label, _HEADER.findall(body), der)
            found.append(_read_key(name, place, load_pem_private_key, pem, passphrase))
        elif label in ("CERTIFICATE", "X509 CERTIFICATE", "PKCS7"):
            if not (certificates := _certificates_in(der)):
                raise ValueError(f"{place} is damaged; copy it again")
            found += certificates
    if not found:
        raise ValueError(f"{name} has no certificate and no private key, only: {', '.join(sorted(set(parts[1::2])))}")
    return found


def _block(label: str, headers: list[str], der: bytes) -> bytes:
    head = "\n".join([*headers, "", ""]) if headers else ""
    return f"-----BEGIN {label}-----\n{head}{base64.encodebytes(der).decode()}-----END {label}-----\n".encode()


def _certificates_in(der: bytes) -> list[x509.Certificate]:
    with suppress(*UNREADABLE):
        return [x509.load_der_x509_certificate(der)]
    with suppress(*UNREADABLE):
        return pkcs7.load_der_pkcs7_certificates(der)
    return []


def _read_key(
    name: str, place: str, load: Callable[[bytes, bytes | None], PrivateKeyTypes], data: bytes, passphrase: Passphrase
) -> PrivateKeyTypes:
    try:
        return load(data, None)
    except TypeError:  # it is encrypted
        secret = passphrase(name)
    except UNREADABLE:
        raise ValueError(f"{place} is damaged, or not a certificate or key in PEM, DER or PKCS #12") from None
    try:
        return load(data, secret)
    except (*UNREADABLE, TypeError):
        raise ValueError(f"{name}: the passphrase is wrong") from None


def _read_binary(name: str, data: bytes, passphrase: Passphrase) -> _Items:
    if not data.strip():
        raise ValueError(f"{name} is empty")
    if not _PKCS12.match(data):
        return [*_certificates_in(data)] or [_read_key(name, name, load_der_private_key, data, passphrase)]
    try:
        key, certificate, others = pkcs12.load_key_and_certificates(data, None)
    except UNREADABLE:
        secret = passphrase(name)
        try:
            key, certificate, others = pkcs12.load_key_and_certificates(data, secret)
        except UNREADABLE:
            raise ValueError(f"{name}: the passphrase is wrong, or the file is damaged") from None
    return [item for item in (key, certificate, *others) if item is not None]
