"""The real :class:`argosy_core.rules.ingress.certificates.issuer.Issuer`.

Each method imports its libraries itself: that takes long, and so happens in a thread, and only on hosts that need them.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property

from argosy_core.rules.ingress.certificates.issuer import Account, Issued, Issuer, Pending, Window
from argosy_core.rules.ingress.certificates.records import AuthorityRecord
from argosy_core.rules.ingress.records import IngressConfig

from ..machine.threads import call_in_thread
lazy from . import x509
lazy from .acme_client import AcmeClient, thumbprint
lazy from .certificate_files import Contents
lazy from .chain import assemble
lazy from .probe import probe
lazy from .x509 import check_loadable


class HostIssuer(Issuer):
    """Works in daemon threads, so that a silent server cannot delay the end of the host."""

    def call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        call_in_thread("certificates", work, done)

    def new_key(self) -> bytes:
        return x509.new_key()

    def new_authority(self, now: float) -> tuple[AuthorityRecord, bytes]:
        return x509.new_authority(now)

    def sign(
        self, authority: AuthorityRecord, key: bytes, hosts: list[str], now: float, lasts_until: float = 0.0
    ) -> list[Issued]:
        days = min(max(x509.INTERNAL_DAYS, (lasts_until - now) / 86400), x509.INTERNAL_DAYS_MAX)
        return [x509.sign(authority, key, host, now, days) for host in hosts]

    def check(self, pem: bytes, now: float) -> Issued:
        contents = Contents()
        contents.add("the request", pem)
        issued = assemble(contents, now)
        check_loadable(issued.pem)
        return issued

    def thumbprint(self, key: bytes) -> str:
        return thumbprint(key)

    def probe(self, host: str, thumbprint: str) -> str:
        return probe(host, thumbprint)

    def order(self, account: Account, host: str, replaces: str) -> str:
        return self._acme.order(account, host, replaces)

    def token(self, account: Account, url: str) -> str:
        return self._acme.token(account, url)

    def advance(self, account: Account, url: str, host: str, key: bytes) -> Issued | Pending:
        return self._acme.advance(account, url, host, key)

    def order_by_dns(self, account: Account, host: str, settings: bytes) -> Issued:
        return self._acme.order_by_dns(account, host, settings)

    def window(self, config: IngressConfig, renewal_id: str) -> Window | None:
        return self._acme.window(config, renewal_id)

    @cached_property
    def _acme(self) -> AcmeClient:
        return AcmeClient()
