"""Identities in TLS, and contexts made from them; what signs them is in ``ca.py``.

A certificate names who it is for (common name: machine id or client) and in which role
(organisational unit: machine or client).  Keys are ECDSA P-256, files are mode 0600.
"""

from __future__ import annotations

import os
import ssl
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any
lazy import hashlib
lazy import tempfile

from kernel.errors import ExpectedError
lazy from kernel.util import presence
lazy from kernel.util.atomic_file import write_atomically

_MEMORY = "/dev/shm"  # noqa: S108 - only for files without a name


class IdentityError(ExpectedError):
    """A certificate or key is missing, unreadable or of another cluster."""


_PEM_END = "-----END CERTIFICATE-----"


@dataclass(frozen=True, slots=True)
class Identity:
    """One party, in PEM: its certificate and key, and the authority it trusts."""

    authority: bytes
    certificate: bytes
    key: bytes


def fingerprint(authorities: bytes) -> str:
    """SHA-256 of the authorities' certificates, in hexadecimal: what a join token pins."""
    texts = [text for text in authorities.decode().split(_PEM_END) if text.strip()]
    return hashlib.sha256(
        b"".join(ssl.PEM_cert_to_DER_cert(text.strip() + "\n" + _PEM_END) for text in texts)
    ).hexdigest()


def write_private(path: Path, data: bytes) -> None:
    """Write a file that only its owner may read, atomically; an ``OSError`` names it."""
    write_atomically(path, data, mode=0o600, sync=True)


class PrivateFile:
    """A small file that only its owner may read."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def read(self) -> bytes:
        """Its content; empty if there is none."""
        return self._path.read_bytes() if presence.exists(self._path) else b""

    def write(self, data: bytes) -> None:
        """Replace it, atomically and durably."""
        self._path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        write_private(self._path, data)


def save(folder: Path, identity: Identity) -> None:
    """Keep an identity as ``ca.crt``, ``host.crt`` and ``host.key``."""
    folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    write_private(folder / "ca.crt", identity.authority)
    write_private(folder / "host.crt", identity.certificate)
    write_private(folder / "host.key", identity.key)


def load(folder: Path) -> Identity:
    """The reverse of :func:`save`; raises :class:`IdentityError`."""
    try:
        return Identity(
            (folder / "ca.crt").read_bytes(), (folder / "host.crt").read_bytes(), (folder / "host.key").read_bytes()
        )
    except OSError as error:
        raise IdentityError(f"cannot read the host's identity: {error}") from None


def load_into(context: ssl.SSLContext, folder: Path) -> None:
    """Use the certificate, key and authorities as they are now, for every link that is opened from now on."""
    try:
        context.load_cert_chain(folder / "host.crt", folder / "host.key")
    except (ssl.SSLError, OSError) as error:
        raise IdentityError(f"{folder}/host.crt and host.key do not work together: {error}") from None
    context.load_verify_locations(folder / "ca.crt")


def use(context: ssl.SSLContext, identity: Identity) -> None:
    """Use an identity that is in no file of its own; OpenSSL reads a certificate and its key from files only."""
    chain = identity.certificate + b"\n" + identity.key
    if not _load_from_memory(context, chain):
        with tempfile.NamedTemporaryFile() as file:  # of mode 0600
            file.write(chain)
            file.flush()
            context.load_cert_chain(file.name)
    context.load_verify_locations(cadata=identity.authority.decode())


def _load_from_memory(context: ssl.SSLContext, chain: bytes) -> bool:
    """Linux has files without a name or a disk.  Not ``memfd_create``, for which some sandboxes kill a process."""
    if hasattr(os, "O_TMPFILE"):
        with suppress(OSError), open(os.open(_MEMORY, os.O_TMPFILE | os.O_WRONLY, 0o600), "wb") as file:
            file.write(chain)
            file.flush()
            context.load_cert_chain(f"/proc/self/fd/{file.fileno()}")
            return True
    return False


def server_context(folder: Path) -> ssl.SSLContext:
    """For the transport listener: peers without a certificate are guests."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.num_tickets = 0
    load_into(context, folder)
    context.verify_mode = ssl.CERT_OPTIONAL
    return context


def client_context(identity: Path | Identity) -> ssl.SSLContext:
    """For links to other hosts: they must be of this cluster's authority."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False  # names are machine ids, compared in the handshake
    if isinstance(identity, Identity):
        use(context, identity)
    else:
        load_into(context, identity)
    return context


def clear_errors() -> None:
    """Empty this thread's queue of OpenSSL errors, as the start of a handshake does.

    Python leaves a broken pipe there, and then raises it for each read that has to wait, on any connection.
    """
    with suppress(ssl.SSLError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO(), True).do_handshake()


def identity_of(peer_certificate: Any) -> tuple[str, str] | None:
    """(common name, role) in a verified certificate; None without one."""
    if not peer_certificate:
        return None
    fields = {key: value for part in peer_certificate.get("subject", ()) for key, value in part}
    return fields.get("commonName", ""), fields.get("organizationalUnitName", "")
