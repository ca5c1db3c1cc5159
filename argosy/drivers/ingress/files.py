"""The directory with HAProxy's configuration and keys: private, and in memory where the machine allows it."""

from __future__ import annotations

import datetime
import ssl
from collections.abc import Iterable, Mapping
from pathlib import Path

lazy from cryptography import x509
lazy from cryptography.hazmat.primitives import hashes, serialization
lazy from cryptography.hazmat.primitives.asymmetric import ec

from argosy_core.rules.ingress.haproxy import config
from argosy_core.rules.ingress.haproxy.unit import CONFIG
from kernel.util.atomic_file import write_atomically

from ..units.credentials import Credentials

#: Its name among the directories with the secrets of units, whose names all have a suffix.
NAME = "ingress"


class Files:
    """Writes the files of one machine's HAProxy.  Methods block, and raise ``OSError``."""

    def __init__(self, credentials: Credentials, name: str = NAME) -> None:
        self.directory = credentials.folder(name)
        self._name = name
        self._credentials = credentials
        self._is_usable: dict[str, bool] = {}  # by the name of a certificate's file

    def exist(self) -> bool:
        """Whether HAProxy could start with them.  Another user's files and sockets do not count."""
        return self._credentials.is_trusted() and (self.directory / CONFIG).exists()

    def create(self) -> None:
        """Make the directory, unless it is complete."""
        if self.exist():
            return
        self._is_usable = {}
        self._credentials.write(self._name, "", "", [])
        self.directory.chmod(0o700)
        (self.directory / config.JAIL).mkdir()
        (self.directory / config.JAIL).chmod(0o711)
        self.write(config.DEFAULT_CERTIFICATE, _self_signed())

    def remove(self) -> None:
        """Delete the directory."""
        self._credentials.drop(self._name)

    def write(self, name: str, content: bytes) -> None:
        """Replace one file."""
        write_atomically(self.directory / name, content, mode=0o600)

    def read(self, names: Iterable[str]) -> dict[str, bytes]:
        """Those of these files that exist."""
        return {name: path.read_bytes() for name in names if (path := self.directory / name).exists()}

    def write_certificates(self, pems: Mapping[str, bytes]) -> tuple[dict[str, str], list[str]]:
        """Keep exactly these certificates, by host name.

        Returns the host name of each file, and the host names whose certificates OpenSSL refuses: one of those would
        keep HAProxy from starting.
        """
        hosts = {config.certificate_name(host, pem): host for host, pem in pems.items()}
        listed = self.directory / config.CERTIFICATE_LIST
        if not self._is_usable and listed.exists():  # an earlier host process has checked these
            self._is_usable = dict.fromkeys(listed.read_text().split(), True)
        self._is_usable = {name: verdict for name, verdict in self._is_usable.items() if name in hosts}
        for name in hosts.keys() - self._is_usable.keys():
            self.write(name, pems[hosts[name]])
            self._is_usable[name] = _can_load(self.directory / name)
        usable = {name: host for name, host in hosts.items() if self._is_usable[name]}
        self.write(config.CERTIFICATE_LIST, config.certificate_list(usable).encode())
        for path in self.directory.glob("certificate-*.pem"):
            if path.name not in usable:
                path.unlink()
        return usable, sorted(host for name, host in hosts.items() if name not in usable)


def _can_load(path: Path) -> bool:
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(path, password=b"")
    except ssl.SSLError:
        return False
    return True


def _self_signed() -> bytes:
    """A certificate that no client trusts, and its key."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "Argosy ingress: no certificate for this name")])
    now = datetime.datetime.now(datetime.UTC)
    day = datetime.timedelta(days=1)
    builder = x509.CertificateBuilder(
        name, name, key.public_key(), x509.random_serial_number(), now - day, now + 3650 * day
    )
    pem = serialization.Encoding.PEM
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return builder.sign(key, hashes.SHA256()).public_bytes(pem) + private
