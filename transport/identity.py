"""A host's identity on disk: its certificate and key, the authorities it trusts, and on a voter their keys.

Files are read when they are needed and replaced one at a time, so whatever a crash leaves works: a
renewed certificate is for the same key.  The keys of the authorities never leave this folder except
to another voter, over TLS.
"""

from __future__ import annotations

import datetime
from collections.abc import Callable
from pathlib import Path

from kernel.errors import ArgosyError
from kernel.util import presence

from . import ca, tls
from .tls import IdentityError

Clock = Callable[[], datetime.datetime]
#: The certificate that the present one has replaced.
_SPARE = "host.spare.crt"


class CannotSignError(ArgosyError):
    """This host has no key of the authority; a voter has."""

    code = "cannot_sign"

    def __init__(self) -> None:
        super().__init__(
            "this host cannot sign certificates, because it does not have the key of the cluster's authority; "
            "'argosy cluster status' lists the voters: name another one with --endpoint, or with --join"
        )


class IdentityFolder:
    """Reads and replaces the certificates and keys in a host's data directory."""

    def __init__(self, folder: Path, clock: Clock = ca.utc_now) -> None:
        self.folder = folder
        self._clock = clock

    @property
    def certificates(self) -> bytes:
        """Of the authorities that this host trusts."""
        return (self.folder / "ca.crt").read_bytes()

    @property
    def keys(self) -> bytes:
        """Of the authorities that this host may sign for; empty without a vote."""
        return (self.folder / "ca.key").read_bytes() if self.has_keys else b""

    @property
    def has_keys(self) -> bool:
        """Whether this host was given the authorities' keys."""
        return presence.exists(self.folder / "ca.key")

    @property
    def certificate(self) -> bytes:
        """This host's own."""
        return (self.folder / "host.crt").read_bytes()

    @property
    def can_sign(self) -> bool:
        """Whether this host admits machines and renews certificates."""
        return ca.signer(self.certificates, self.keys, self._clock()) is not None

    def sign(self, request: bytes, name: str, role: str) -> bytes:
        """A certificate for the key of a signing request; raises :class:`CannotSignError`."""
        now = self._clock()
        return ca.sign(*self._signer(now), request, name, role, now)

    def sign_server(self, request: bytes, hosts: list[str], lasts_until: datetime.datetime | None = None) -> bytes:
        """Likewise, for a server with these addresses and names."""
        now = self._clock()
        return ca.sign_server(*self._signer(now), request, hosts, now, lasts_until)

    def _signer(self, now: datetime.datetime) -> tuple[bytes, bytes]:
        signer = ca.signer(self.certificates, self.keys, now)
        if signer is None:
            raise CannotSignError
        return signer

    def holder(self, certificate: bytes, request: bytes) -> tuple[str, str]:
        """(name, role) of a certificate whose key signed the request; raises :class:`IdentityError`."""
        return ca.holder(self.certificates, certificate, request, self._clock())

    def request(self) -> bytes:
        """A signing request of this host's own key."""
        return ca.make_request((self.folder / "host.key").read_bytes())[0]

    # -- changes -----------------------------------------------------------------------------------

    def is_due(self) -> bool:
        """Whether this host's certificate is due for renewal."""
        return ca.validity(self.certificate).is_due(self._clock())

    def renew(self, certificate: bytes) -> None:
        """Keep a new certificate for the same key; raises :class:`IdentityError` for any other."""
        if not ca.is_valid(self.certificates, certificate, self._clock()):
            raise IdentityError("the new certificate is not signed by an authority that this host trusts")
        tls.write_private(self.folder / _SPARE, self.certificate)
        tls.write_private(self.folder / "host.crt", certificate)

    def follow_clock(self, name: str, role: str) -> bool:
        """Replace this host's certificate if it is not valid at this time; returns whether that was done.

        That needs no other host, because none would accept the connection.  The clock may have been ahead, or may be
        behind now, so no time is lost for which the certificate was good: see docs/decisions/security.md#wrong-clocks.
        """
        now = self._clock()
        validity = ca.validity(self.certificate)
        if validity.includes(now):
            return False
        if now < validity.start and self.can_sign:
            self.renew(ca.sign(*self._signer(now), self.request(), name, role, now, lasts_until=validity.end))
            return True
        try:
            spare = (self.folder / _SPARE).read_bytes()
            is_usable = self.holder(spare, self.request()) == (name, role)
        except FileNotFoundError, IdentityError:
            return False
        if is_usable:
            self.renew(spare)
        return is_usable

    def trust(self, certificates: bytes, keys: bytes = b"") -> bool:
        """Add authorities and keys from a voter; returns whether any was new."""
        if self._clock() >= ca.validity(self.certificate).end:
            return False  # a clock that is years ahead would drop every authority as expired, with its key
        known = self.certificates
        known_keys = self.keys
        merged = ca.merge(known, certificates, self._clock())
        merged_keys = ca.merge_keys(merged, known_keys, keys)
        if merged_keys != known_keys:
            tls.write_private(self.folder / "ca.key", merged_keys)
        if merged != known:
            tls.write_private(self.folder / "ca.crt", merged)
        return (merged, merged_keys) != (known, known_keys)

    def succeed(self) -> bool:
        """Make the next authority when the present one ends before long; whether it was made."""
        now = self._clock()
        if not ca.needs_successor(self.certificates, self.keys, now):
            return False
        return self.trust(*ca.make_successor(self.certificates, now))

    def ends(self) -> dict[str, float]:
        """Expiry times, in seconds since 1970, of the ``certificate`` and the last trusted ``authority``."""
        authorities = ca.split(self.certificates)
        return {
            "certificate": ca.validity(self.certificate).end.timestamp(),
            "authority": max(ca.validity(one).end.timestamp() for one in authorities),
        }
