"""TLS with certificates in files that somebody else writes, and may replace at any time.

The files are compared for each new connection, so nothing polls them.  Files that cannot be used, such as a new
certificate beside its old key, never replace what was loaded before.  Open connections are not affected.
"""

from __future__ import annotations

import logging
import os
import ssl
import stat
from collections.abc import Callable
from dataclasses import dataclass
from typing import NoReturn

lazy from cryptography import x509

from .subjects import Subject
from .tls import IdentityError

logger = logging.getLogger("argosy.tls")


#: Largest certificate, key, list of authorities or revocation list.
FILE_BYTES_MAX = 4 * 1024 * 1024


@dataclass(frozen=True, slots=True)
class TlsSettings:
    """One end of TLS connections; the files are in PEM."""

    #: its certificate, followed by those of intermediate authorities
    certificate: str
    key: str
    #: The authorities that sign for the other end.  Without them a server asks for no certificate, and a client
    #: trusts the system's authorities.
    authority: str = ""
    #: a server serves clients without a certificate, too; a client does not verify the server
    is_lenient: bool = False
    #: a certificate revocation list, in PEM or DER
    revocations: str = ""
    #: if there are any, a client's certificate must have one of these common names
    common_names: tuple[str, ...] = ()
    #: if there are any, a client's certificate must be valid for one of these hosts
    host_names: tuple[str, ...] = ()
    min_version: ssl.TLSVersion = ssl.TLSVersion.TLSv1_2
    max_version: ssl.TLSVersion = ssl.TLSVersion.MAXIMUM_SUPPORTED
    #: for TLS 1.2, in OpenSSL's syntax
    ciphers: str = ""
    #: for ALPN, the preferred one first
    protocols: tuple[str, ...] = ()


class UserTls:
    """The current context of one end, and its checks of the other end's certificate."""

    def __init__(self, settings: TlsSettings, is_server: bool = True) -> None:
        """No file is read yet: see :meth:`check`."""
        self.settings = settings
        self._is_server = is_server
        paths = tuple(filter(None, (settings.certificate, settings.key, settings.authority)))
        self._loaded = _Reloaded(paths, self._load)
        self._revoked = _Reloaded((settings.revocations,), _revoked_serials) if settings.revocations else None

    def check(self) -> None:
        """Load all files; raises :class:`IdentityError` if they have never been usable."""
        self._loaded.current()
        if self._revoked is not None:
            self._revoked.current()

    def context(self) -> ssl.SSLContext:
        """For a new connection; raises like :meth:`check`."""
        return self._loaded.current()[0]

    def certificate_end(self) -> float:
        """When the certificate of new connections expires, in seconds since 1970; raises like :meth:`check`."""
        return self._loaded.current()[1]

    def refusal(self, subject: Subject) -> str:
        """Why a verified certificate is not accepted; empty if it is."""
        settings = self.settings
        name = subject.common_name
        if self._revoked is not None and subject.serial in self._revoked.current():
            return f"the certificate of {name!r} is revoked in {settings.revocations}"
        if settings.common_names and name not in settings.common_names:
            return f"the common name {name!r} is not one of the allowed: {', '.join(settings.common_names)}"
        if settings.host_names and not any(map(subject.is_for, settings.host_names)):
            return f"the certificate is for {subject.names}, not for {' or '.join(settings.host_names)}"
        return ""

    def _load(self, contents: dict[str, bytes]) -> tuple[ssl.SSLContext, float]:
        settings = self.settings
        for path, data in contents.items():
            _check_complete(path, data)
        end = _end_of(settings.certificate, contents[settings.certificate])
        context = self._new_context()
        try:
            context.load_cert_chain(settings.certificate, settings.key, self._refuse_password)
        except OSError as error:
            raise IdentityError(self._pair_problem(error, contents[settings.key])) from None
        if settings.authority:
            try:
                context.load_verify_locations(settings.authority)
            except OSError:
                raise IdentityError(f"{settings.authority} has no certificate of an authority in PEM") from None
        elif context.verify_mode != ssl.CERT_NONE:
            context.load_default_certs()
        return context, end

    def _new_context(self) -> ssl.SSLContext:
        settings = self.settings
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if self._is_server else ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = settings.min_version
        context.maximum_version = settings.max_version
        context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_NO_TICKET
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # as in Go, an intermediate authority may be trusted
        if settings.ciphers:
            context.set_ciphers(settings.ciphers)
        if settings.protocols:
            context.set_alpn_protocols(settings.protocols)
        if self._is_server:
            context.num_tickets = 0
            if settings.authority:
                context.verify_mode = ssl.CERT_OPTIONAL if settings.is_lenient else ssl.CERT_REQUIRED
        else:
            context.check_hostname = False  # the caller compares the names, with :meth:`Subject.is_for`
            context.verify_mode = ssl.CERT_NONE if settings.is_lenient else ssl.CERT_REQUIRED
        return context

    def _refuse_password(self) -> NoReturn:
        """OpenSSL would otherwise prompt on the terminal."""
        raise IdentityError(f"{self.settings.key} is encrypted; 'openssl pkey' writes it without a passphrase")

    def _pair_problem(self, error: OSError, key: bytes) -> str:
        settings = self.settings
        if b"PRIVATE KEY-----" not in key:
            return f"{settings.key} has no private key in PEM"
        if getattr(error, "reason", "") in ("KEY_VALUES_MISMATCH", "KEY_TYPE_MISMATCH", "NO_CERTIFICATE_ASSIGNED"):
            return f"{settings.key} is not the key of the certificate in {settings.certificate}"
        return f"{settings.certificate} and {settings.key} cannot be used: {describe(error)}"


def describe(error: OSError) -> str:
    """An error of OpenSSL or of a socket, without its place in the source."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"the certificate is not trusted: {error.verify_message}"
    reason = getattr(error, "reason", None)
    return reason.lower().replace("_", " ") if reason else error.strerror or str(error) or type(error).__name__


class _Reloaded[T]:
    """What was last made successfully from some files."""

    def __init__(self, paths: tuple[str, ...], load: Callable[[dict[str, bytes]], T]) -> None:
        self._paths = paths
        self._load = load
        self._value: T | None = None
        self._contents: dict[str, bytes] = {}  # that it was made from
        self._problem = ""

    def current(self) -> T:
        """Contents are compared: time stamps are too coarse for a file that is written twice in a row."""
        try:
            contents = {path: _read(path) for path in self._paths}
            if contents != self._contents:
                value = self._load(contents)
                if self._value is not None:
                    logger.info("reloaded %s", ", ".join(self._paths))
                self._value = value
                self._contents = contents
            self._problem = ""
        except IdentityError as error:
            if self._value is not None and str(error) != self._problem:
                logger.warning("%s; what was loaded before stays in use", error)
            self._problem = str(error)
        if self._value is None:
            raise IdentityError(self._problem)
        return self._value


def _read(path: str) -> bytes:
    try:
        if not stat.S_ISREG(os.stat(path).st_mode):  # opening a pipe would block
            raise IdentityError(f"{path} is not a regular file")
        with open(path, "rb") as file:
            if os.fstat(file.fileno()).st_size > FILE_BYTES_MAX:
                raise IdentityError(f"{path} is larger than the limit of {FILE_BYTES_MAX} bytes")
            return file.read()
    except OSError as error:
        raise IdentityError(f"{path} cannot be read: {error.strerror}") from None


def _check_complete(path: str, data: bytes) -> None:
    """OpenSSL skips a block that ends in its first line, and would use a chain without it."""
    if not data.strip():
        raise IdentityError(f"{path} is empty")
    last_line = data.rstrip().rpartition(b"\n")[2]
    is_cut = last_line.startswith(b"-") and not (last_line.startswith(b"-----END ") and last_line.endswith(b"-----"))
    if is_cut or data.count(b"-----BEGIN ") != data.count(b"-----END "):
        raise IdentityError(f"{path} is incomplete: it ends within a PEM block")


def _end_of(path: str, data: bytes) -> float:
    try:
        return x509.load_pem_x509_certificate(data).not_valid_after_utc.timestamp()
    except ValueError, x509.InvalidVersion:
        raise IdentityError(f"{path} has no certificate in PEM; 'openssl x509' converts one from DER") from None


def _revoked_serials(contents: dict[str, bytes]) -> frozenset[int]:
    """As in etcd, the list is trusted like the other files: its signature and dates are not checked."""
    [(path, data)] = contents.items()
    begin = b"-----BEGIN X509 CRL-----"
    try:
        lists = [x509.load_pem_x509_crl(begin + block) for block in data.split(begin)[1:]]
        return frozenset(entry.serial_number for one in lists or [x509.load_der_x509_crl(data)] for entry in one)
    except ValueError, x509.InvalidVersion:
        raise IdentityError(f"{path} is not a complete certificate revocation list in PEM or DER") from None
