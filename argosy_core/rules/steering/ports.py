"""The ports of steering.  No method blocks: each passes its result, or a :class:`SteeringError`, to ``done``."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import StrEnum
from typing import Protocol

from msgspec import Struct

from kernel.errors import ArgosyError

from ..ingress.address import Address
from ..ingress.proxy import Done
from .records import DnsSettings, Election

#: Seconds that one request to a cloud's API may take.
REQUEST_S = 10.0
#: Seconds after which a change of DNS records is abandoned.
DNS_S = 60.0


class Obstacle(StrEnum):
    """Why steering has failed."""

    DENIED = "denied"  # the credentials are invalid, have expired or lack a permission
    INVALID = "invalid"  # the settings do not fit the account or the machine
    REFUSED = "refused"  # this machine could not get the address, but another might
    UNAVAILABLE = "unavailable"  # an outage, a rate limit or a lock, which passes
    DAMAGED = "damaged"  # other records of a zone have changed along with the intended ones


class SteeringError(ArgosyError):
    """A failure whose text contains no credential, and no sentence that a provider has written."""

    def __init__(self, cause: Obstacle, text: str) -> None:
        super().__init__(text)
        self.cause = cause


class RateLimited(SteeringError):
    """The account has sent too many requests, which says nothing about the server that the last one names."""

    def __init__(self, text: str) -> None:
        super().__init__(Obstacle.UNAVAILABLE, text)


@dataclass(frozen=True, slots=True)
class Account:
    """The access to a cloud's API."""

    election: Election
    token: str = field(repr=False)


class Server(Struct, frozen=True):
    """A server in the provider's account."""

    id: str
    region: str  # within which an address can move
    networks: tuple[str, ...]  # its own public and private addresses, or ranges of them


class Assignment(Struct, frozen=True):
    """A floating address, as the provider reports it."""

    id: str
    address: str
    region: str
    server: str  # empty while it is unassigned
    is_locked: bool = False  # a move is in progress


@dataclass(frozen=True, slots=True)
class DnsJob:
    """The addresses that the names should have."""

    settings: DnsSettings
    credentials: str = field(repr=False)
    addresses: tuple[str, ...]
    is_dry_run: bool = False
    proves_access: bool = False  # make a write that leaves the names' records alone, even in a dry run


class RecordSet(Struct, frozen=True):
    """The A and AAAA records of one name."""

    name: str
    before: tuple[str, ...]
    after: tuple[str, ...]
    ttl: int  # the longest among the records that were there before


class Providers(Protocol):
    """What the leader asks: the APIs of clouds and of DNS providers, and the HAProxy of other machines."""

    def assignments(self, account: Account, done: Done) -> None:
        """Get the :class:`Assignment` of each of the election's addresses."""

    def servers(self, account: Account, done: Done) -> None:
        """List each :class:`Server` of the account."""

    def assign(self, account: Account, assignment: Assignment, server: str, done: Done) -> None:
        """Begin to move an address; the result is the id of the provider's action.  The request is sent only once."""

    def has_finished(self, account: Account, action: str, done: Done) -> None:
        """Tell whether an action has succeeded; it is an error if the action has failed."""

    def update_records(self, job: DnsJob, done: Done) -> None:
        """Change the records, and return a :class:`RecordSet` for each name."""

    def probe(self, address: Address, proxy_protocol: tuple[str, ...], done: Done) -> None:
        """Tell whether a HAProxy answers in time.  It expects a PROXY header from the given ranges."""


class LocalAddresses(Protocol):
    """The part of one ingress machine in steering."""

    def inspect(self, election: Election | None, done: Done) -> None:
        """List the machine's own IP addresses, and fail if it could not serve those of an election."""

    def accept(self, addresses: tuple[str, ...], done: Done) -> None:
        """Accept traffic for exactly these floating addresses."""

    def run_command(self, election: Election, machine: str, secret: bytes, done: Done) -> None:
        """Run ``--floating-command`` for this machine, whose name is given."""
