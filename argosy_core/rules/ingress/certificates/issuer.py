"""The port through which actors create keys and certificates, and reach an ACME server."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from kernel.errors import ArgosyError

from ..records import IngressConfig
from .records import AuthorityRecord, CertificateRecord


class AcmeError(ArgosyError):
    """A request to an ACME server failed.

    ``is_refusal``: the server gave up the order, or rejected it; otherwise the same request may succeed later.
    """

    def __init__(self, text: str, is_refusal: bool, retry_after_s: float = 0.0) -> None:
        super().__init__(text)
        self.is_refusal = is_refusal
        self.retry_after_s = retry_after_s


@dataclass(frozen=True, slots=True)
class Issued:
    """A certificate that was checked; its record has only what the certificate itself says."""

    record: CertificateRecord
    pem: bytes = field(repr=False)  # the chain, then the key
    warnings: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Account:
    """An ACME server, and the key of the cluster's account."""

    config: IngressConfig
    key: bytes = field(repr=False)
    eab_key: bytes = field(default=b"", repr=False)  # of the external account binding, in base64url


class Pending(NamedTuple):
    """An order is not complete yet."""

    retry_after_s: float


class Window(NamedTuple):
    """When an ACME server wants a certificate renewed, in seconds since 1970, and when to ask it again."""

    start: float
    end: float
    retry_after_s: float


class Issuer(Protocol):
    """Its methods block, so ``call`` runs them.  Keys are in PEM, and ``now`` is in seconds since 1970."""

    def call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        """Do something off the actor's thread; ``done(value, error)`` may be called on any thread."""

    def new_key(self) -> bytes:
        """A key for a certificate or an account."""

    def new_authority(self, now: float) -> tuple[AuthorityRecord, bytes]:
        """An authority for internal certificates, and its key."""

    def sign(
        self, authority: AuthorityRecord, key: bytes, hosts: list[str], now: float, lasts_until: float = 0.0
    ) -> list[Issued]:
        """Sign a certificate for each host name.  It lasts as long as usual, or to ``lasts_until`` if that is later."""

    def check(self, pem: bytes, now: float) -> Issued:
        """An operator's certificate with its chain and key; raises ``ValueError`` if it cannot be served."""

    def thumbprint(self, key: bytes) -> str:
        """Of an account's key."""

    def probe(self, host: str, thumbprint: str) -> str:
        """Send a challenge to a host name, as an ACME server would; returns what went wrong, if anything."""

    def order(self, account: Account, host: str, replaces: str) -> str:
        """Place an order, and return its URL; raises :class:`AcmeError`.  ``replaces``: a ``renewal_id``, or empty."""

    def token(self, account: Account, url: str) -> str:
        """The token of an order's pending challenge in base64url, or empty; raises :class:`AcmeError`."""

    def advance(self, account: Account, url: str, host: str, key: bytes) -> Issued | Pending:
        """Take the next step of an order, whoever took the previous one; raises :class:`AcmeError`."""

    def order_by_dns(self, account: Account, host: str, settings: bytes) -> Issued:
        """A whole order by DNS-01, with the variables of the provider; raises :class:`AcmeError`."""

    def window(self, config: IngressConfig, renewal_id: str) -> Window | None:
        """None if the server does not offer renewal information; raises :class:`AcmeError`."""
