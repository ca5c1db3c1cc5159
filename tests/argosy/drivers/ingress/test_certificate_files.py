"""An operator's certificate is read from files as people have them, and refused with the reason if it cannot serve."""

from __future__ import annotations

import re
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    pkcs7,
    pkcs12,
)
from cryptography.x509.oid import ExtendedKeyUsageOID

from argosy.drivers.ingress.certificate_files import ITEMS_MAX, Contents, no_passphrase
from argosy.drivers.ingress.chain import assemble
from argosy.drivers.ingress.x509 import check_loadable
from argosy_core.rules.ingress.certificates.issuer import Issued

from ....outside import pki

LEAF, MIDDLE, ROOT = pki.chain("*.Example.test", "example.test")
BUNDLE = LEAF.pem + MIDDLE.pem + LEAF.key_pem
SEALED = BestAvailableEncryption(b"sesame")


def read(*files: bytes, passphrase: Callable[[str], bytes] = no_passphrase) -> Issued:
    contents = Contents()
    for number, data in enumerate(files, 1):
        contents.add(f"file{number}", data, passphrase)
    return assemble(contents, time.time())


def der(pair: pki.Pair) -> bytes:
    return pair.certificate.public_bytes(Encoding.DER)


FORMS = {
    "one file": [BUNDLE],
    "key first, chain reversed, with the root": [LEAF.key_pem, ROOT.pem + MIDDLE.pem + LEAF.pem],
    "all files of certbot": [LEAF.pem, MIDDLE.pem, LEAF.pem + MIDDLE.pem, LEAF.key_pem, LEAF.key_pem],
    "joined without final newlines": [LEAF.pem.strip() + MIDDLE.pem.strip() + LEAF.key_pem.strip()],
    "Windows": [b"\xef\xbb\xbf" + BUNDLE.replace(b"\n", b"\r\n")],
    "UTF-16": [BUNDLE.decode().encode("utf-16")],
    "indented": [BUNDLE.replace(b"\n", b" \n    ")],
    "on one line": [BUNDLE.replace(b"\n", b" ")],
    "from JSON": [BUNDLE.replace(b"\n", b"\\n")],
    "with text in Latin-1": [b"Bag Attributes\n  friendlyName: M\xfcller\n" + BUNDLE],
    "with the parameters of openssl ecparam": [
        LEAF.pem + MIDDLE.pem,
        b"-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n"
        + LEAF.key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption()),
    ],
    "DER": [der(LEAF), der(MIDDLE), LEAF.key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())],
    "PKCS 7": [pkcs7.serialize_certificates([MIDDLE.certificate, LEAF.certificate], Encoding.PEM), LEAF.key_pem],
    "PKCS 12": [
        pkcs12.serialize_key_and_certificates(b"x", LEAF.key, LEAF.certificate, [MIDDLE.certificate], NoEncryption())
    ],
}
ENCRYPTED = {
    "PKCS 8": LEAF.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, SEALED),
    "traditional": LEAF.key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, SEALED),
    "DER": LEAF.key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, SEALED),
    "PKCS 12": pkcs12.serialize_key_and_certificates(b"x", LEAF.key, LEAF.certificate, None, SEALED),
}


@pytest.mark.parametrize("form", FORMS)
def test_every_form_gives_the_same_bundle(form: str) -> None:
    issued = read(*FORMS[form])
    assert (issued.pem, issued.warnings) == (BUNDLE, ())
    assert issued.record.id == "operator/*.example.test"
    assert (issued.record.hosts, issued.record.issuer) == (("*.example.test", "example.test"), "Intermediate")


@pytest.mark.parametrize("form", ENCRYPTED)
def test_an_encrypted_key_needs_its_passphrase(form: str) -> None:
    files = LEAF.pem + MIDDLE.pem, ENCRYPTED[form]
    assert read(*files, passphrase=lambda _: b"sesame").pem == BUNDLE
    with pytest.raises(ValueError, match="file2: the key is encrypted; .* --passphrase-file"):
        read(*files)
    for wrong in (b"open", b""):
        with pytest.raises(ValueError, match="file2: the passphrase is wrong"):
            read(*files, passphrase=lambda _: wrong)


def own(*hosts: str, **options: object) -> list[bytes]:
    pair = pki.make("server", *hosts, issuer=MIDDLE, **options)
    return [pair.pem, pair.key_pem]


REFUSED: dict[str, Callable[[], list[bytes]]] = {
    "the key in file2 does not belong to any certificate in file1": lambda: [LEAF.pem, ROOT.key_pem],
    "the files have no private key": lambda: [LEAF.pem],
    "a private key but no certificate": lambda: [LEAF.key_pem],
    "several private keys (file1, file2)": lambda: [BUNDLE, ROOT.key_pem],
    "file1: the certificate expired on": lambda: own("a.test", days=(-9, -1)),
    "file1: the certificate is not valid before": lambda: own("a.test", days=(1, 9)),
    "file1: the certificate names no host": own,
    "names no host": lambda: own("a.test\n b.test"),
    "is not for servers": lambda: own("a.test", extension=x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])),
    "has a key of 1024 bits": lambda: own("a.test", key=rsa.generate_private_key(65537, 1024)),
    "on the curve secp256k1": lambda: own("a.test", key=ec.generate_private_key(ec.SECP256K1())),
    "do not accept this type of key": lambda: own("a.test", key=ed25519.Ed25519PrivateKey.generate()),
    "file1 is empty": lambda: [b""],
    "file1 is damaged, or not a certificate or key": lambda: [b"<html>404</html>"],
    "file1: block 3 (PRIVATE KEY) has no END line": lambda: [BUNDLE[:-40]],
    "file1: block 1 (CERTIFICATE) is not valid base64": lambda: [BUNDLE[:50] + "é".encode() + BUNDLE[50:]],
    "file1: block 1 (CERTIFICATE) is damaged": lambda: [BUNDLE[:28] + BUNDLE[32:]],
    "only: CERTIFICATE REQUEST": lambda: [LEAF.pem.replace(b"CERTIFICATE", b"CERTIFICATE REQUEST")],
    "is a key for SSH": lambda: [LEAF.key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption())],
    "items_max": lambda: [ROOT.pem * (ITEMS_MAX + 1)],
    "bundle_bytes_max": lambda: own(*(f"{'x' * 50}{number}.test" for number in range(500))),
}


@pytest.mark.parametrize("reason", REFUSED)
def test_what_cannot_serve_is_refused(reason: str) -> None:
    with pytest.raises(ValueError, match=re.escape(reason)):
        read(*REFUSED[reason]())


def test_a_chain_that_is_missing_expired_or_foreign_gets_a_warning() -> None:
    expired = pki.make("Intermediate", issuer=ROOT, days=(-9, -1), key=MIDDLE.key)
    issued = read(LEAF.pem + LEAF.key_pem, expired.pem, pki.make("Other").pem)
    assert issued.pem == LEAF.pem + LEAF.key_pem
    assert issued.warnings == (
        "file2: the certificate of Intermediate is left out, because it is not valid now",
        "file3: the certificate of Other is left out, because it is not part of the chain",
        "the certificate of the issuer, Intermediate, is missing; unless clients trust it, add the chain",
    )


def test_a_cross_signed_root_is_sent_and_a_self_signed_certificate_needs_no_chain() -> None:
    crossed = pki.make("Root", issuer=pki.make("Old root"), key=ROOT.key)
    assert read(ROOT.pem, crossed.pem, BUNDLE).pem == LEAF.pem + MIDDLE.pem + crossed.pem + LEAF.key_pem
    alone = pki.make("a.test", "a.test")
    assert read(alone.pem, alone.key_pem).warnings == ()


def test_of_two_certificates_for_one_key_the_valid_one_is_taken() -> None:
    old = pki.make("old", "old.test", issuer=MIDDLE, days=(-99, -9), key=LEAF.key)
    assert read(old.pem, BUNDLE).pem == BUNDLE


def test_no_damaged_byte_causes_another_error() -> None:
    data, refused = der(LEAF), 0
    for at in range(len(data)):
        try:
            read(data[:at] + bytes([data[at] ^ 0x41]) + data[at + 1 :], LEAF.key_pem)
        except ValueError as error:
            assert "file1" in str(error)
            refused += 1
    assert refused > len(data) / 4


@pytest.mark.parametrize(
    ("options", "reason"),
    [("rsa-pss", "do not accept this type of key"), ("ec -pkeyopt ec_paramgen_curve:P-256 -sha1", "signed with SHA1")],
)
def test_what_only_openssl_creates_is_refused(options: str, reason: str, tmp_path: Path) -> None:
    words = f"openssl req -x509 -nodes -subj /CN=a -addext subjectAltName=DNS:a.test -keyout key -newkey {options}"
    certificate = subprocess.run(words.split(), cwd=tmp_path, capture_output=True, check=True).stdout
    with pytest.raises(ValueError, match=reason):
        read(certificate, (tmp_path / "key").read_bytes())


def test_openssl_has_the_last_word() -> None:
    check_loadable(BUNDLE)
    with pytest.raises(ValueError, match="KEY_VALUES_MISMATCH"):
        check_loadable(LEAF.pem + ROOT.key_pem)
