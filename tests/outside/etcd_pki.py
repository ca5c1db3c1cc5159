"""Files of certificates for etcd's servers, peers and clients, with the extensions that kubeadm gives them."""

from __future__ import annotations

import ssl
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from transport.ca import alternative_names

from . import pki


@dataclass(frozen=True)
class Files:
    """The paths of a certificate and its key."""

    certificate: Path
    key: Path

    @property
    def serial(self) -> int:
        return x509.load_pem_x509_certificate(self.certificate.read_bytes()).serial_number

    def replace_with(self, other: Files) -> None:
        self.certificate.write_bytes(other.certificate.read_bytes())
        self.key.write_bytes(other.key.read_bytes())


class Authority:
    """An authority whose files are in one folder; ``ca.crt`` is its own certificate."""

    def __init__(self, folder: Path, name: str = "etcd-ca") -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.folder = folder
        self._own = pki.make(name)
        self.file = folder / "ca.crt"
        self.file.write_bytes(self._own.pem)

    def issue(self, name: str, *hosts: str, stem: str = "", is_rsa: bool = False) -> Files:
        """With ``hosts``, a certificate for a server or peer; without, one for a client only."""
        key = rsa.generate_private_key(65537, 2048) if is_rsa else ec.generate_private_key(ec.SECP256R1())
        usages = [ExtendedKeyUsageOID.CLIENT_AUTH, *([ExtendedKeyUsageOID.SERVER_AUTH] if hosts else [])]
        now = datetime.now(UTC)
        builder = (
            x509.CertificateBuilder()
            .issuer_name(self._own.certificate.subject)
            .subject_name(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)]))
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - timedelta(days=1))
            .not_valid_after(now + timedelta(days=30))
            .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
        )
        if hosts:
            builder = builder.add_extension(alternative_names(list(hosts)), critical=False)
        files = Files(self.folder / f"{stem or name}.crt", self.folder / f"{stem or name}.key")
        files.certificate.write_bytes(builder.sign(self._own.key, hashes.SHA256()).public_bytes(Encoding.PEM))
        files.key.write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption()))
        return files

    def revoke(self, *revoked: Files, encoding: Encoding = Encoding.PEM) -> Path:
        """Write the list of revoked certificates."""
        now = datetime.now(UTC)
        builder = x509.CertificateRevocationListBuilder().issuer_name(self._own.certificate.subject)
        for files in revoked:
            entry = x509.RevokedCertificateBuilder().serial_number(files.serial).revocation_date(now).build()
            builder = builder.add_revoked_certificate(entry)
        signed = builder.last_update(now).next_update(now + timedelta(days=1)).sign(self._own.key, hashes.SHA256())
        (self.folder / "revoked.crl").write_bytes(signed.public_bytes(encoding))
        return self.folder / "revoked.crl"


def client_context(authority: Path, own: Files | None = None, *protocols: str) -> ssl.SSLContext:
    """For a client that verifies the server and its name."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(authority)
    if own is not None:
        context.load_cert_chain(own.certificate, own.key)
    if protocols:
        context.set_alpn_protocols(protocols)
    return context
