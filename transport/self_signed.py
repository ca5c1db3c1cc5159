"""Self-signed certificates, for etcd's ``--auto-tls``: they encrypt, and prove nothing."""

from __future__ import annotations

import datetime
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from kernel.util import presence

from . import ca
from .tls import write_private


def keep_self_signed(folder: Path, hosts: list[str], days: int) -> tuple[str, str]:
    """The paths of a certificate and its key, which are made unless they exist and are valid.

    Raises ``OSError`` and ``IdentityError``.
    """
    certificate = folder / "cert.pem"
    key = folder / "key.pem"
    now = ca.utc_now()
    if presence.exists(certificate) and presence.exists(key) and now < ca.validity(certificate.read_bytes()).end:
        return str(certificate), str(key)
    private = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.ORGANIZATION_NAME, "etcd")])
    signed = (
        x509.CertificateBuilder(name, name, private.public_key(), x509.random_serial_number())
        .not_valid_before(now - datetime.timedelta(days=1))
        .not_valid_after(now + datetime.timedelta(days=days))
        .add_extension(ca.alternative_names([*hosts, *ca.LOOPBACK_NAMES]), critical=False)
        .sign(private, hashes.SHA256())
    )
    folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    certificate.unlink(missing_ok=True)  # so that a crash leaves no pair that does not match
    pem = serialization.Encoding.PEM
    write_private(key, private.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()))
    write_private(certificate, signed.public_bytes(pem))
    return str(certificate), str(key)
