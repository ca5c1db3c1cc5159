"""Identifies the caller of a command: the holder of a certificate or token, or a user whom the kernel names.

Access is looked up for each command, so a revocation takes effect at once, also on open connections.
"""

from __future__ import annotations

import hashlib
import hmac
import math
from collections.abc import Callable
from dataclasses import dataclass
from fnmatch import fnmatchcase

from actors.operator.command import Command
from argosy_core.rules.apps.rehearsals.records import Sponsor
from argosy_core.rules.records import ACCESS, Access, Role
from argosy_core.store.store import Store
from kernel.errors import ArgosyError
from transport.router import ClientIdentity

#: The name in the administrator's certificate that a cluster is bootstrapped with.
FOUNDER = "administrator"
#: The prefix of an access token; its name and its secret follow.
TOKEN_PREFIX = "argosy-access"  # noqa: S105 - not a secret
ADMINISTRATOR = Access(Role.ADMINISTRATOR, math.inf)

#: The credential of a joining machine, as the audit log names it.
JOIN_TOKEN = "join token"  # noqa: S105 - not a secret

#: Looks up the access that was granted to a name.
Find = Callable[[str], Access | None]
#: The most names with access.
GRANTS_MAX = 1_000


class Forbidden(ArgosyError):
    """The caller's role does not allow a command; the text says which one does."""

    code = "forbidden"


def matches(patterns: tuple[str, ...], unit: str) -> bool:
    """Whether one of the patterns matches a unit's name, with or without the suffix."""
    stem = unit.rpartition(".")[0]
    return any(fnmatchcase(unit, pattern) or fnmatchcase(stem, pattern) for pattern in patterns)


class UnknownCaller(ArgosyError):
    """A certificate or token is revoked, expired or invalid."""

    code = "unknown_caller"


@dataclass(frozen=True, slots=True)
class Principal:
    """A caller: its name, the kind of its credential, its address, and its access."""

    name: str
    proof: str
    address: str
    access: Access


@dataclass(frozen=True, slots=True)
class FromUser:
    """A command from root or the host's own user, received on the host's Unix socket."""

    user: str
    command: Command


@dataclass(frozen=True, slots=True)
class FromToken:
    """A command that was received over HTTP with an access token."""

    token: str
    address: str
    command: Command


@dataclass(frozen=True, slots=True)
class OnBehalf:
    """A command that an actor of this host sends for somebody who has requested a rehearsal of an application."""

    sponsor: Sponsor
    application: str
    command: Command


@dataclass(frozen=True, slots=True)
class EtcdRequest:
    """Tell: an authorized caller changes members or users through etcd's API."""

    who: Principal
    request: str  # its method and path


def granted_in(store: Store) -> Find:
    """Look up grants in a store."""

    def find(name: str) -> Access | None:
        item = store.live.get(ACCESS + name.encode())
        return Access.load(item.value) if item is not None else None

    return find


def of_certificate(common: str, find: Find, now: float) -> Access:
    """The access of a client certificate with the common name ``common``.

    Raises :class:`UnknownCaller`.
    """
    name, _, certificate = common.partition(".")
    access = find(name)
    if access is None and common == FOUNDER:
        return ADMINISTRATOR
    if access is None or access.certificate != certificate:
        raise UnknownCaller(f"the access of {name} was revoked; 'argosy access grant' gives a new certificate")
    return _unexpired(name, access, now)


def of_client(identity: ClientIdentity, is_secure: bool, find: Find, now: float) -> Principal:
    """The caller on a client's connection; in a cluster without TLS, everybody is an administrator."""
    if identity.name:
        access = of_certificate(identity.name, find, now)
        return Principal(identity.name.partition(".")[0], "certificate", identity.address, access)
    if is_secure:
        raise UnknownCaller("a certificate is needed: 'argosy access grant' makes one")
    return Principal("anybody", "no TLS", identity.address, ADMINISTRATOR)


def of_guest(identity: ClientIdentity, command: Command) -> Principal:
    """The caller for a joining machine; the command itself checks its token."""
    token = str(command.args.get("token", "")).partition(".")[0]
    return Principal(token[:20], JOIN_TOKEN, identity.address, ADMINISTRATOR)


def of_token(message: FromToken, find: Find, now: float) -> Principal:
    """The holder of an access token; raises :class:`UnknownCaller`."""
    prefix, _, rest = message.token.partition(".")
    name, _, secret = rest.partition(".")
    access = find(name) if prefix == TOKEN_PREFIX else None
    if access is None or not access.token or not hmac.compare_digest(access.token, digest(secret)):
        raise UnknownCaller("the token is unknown, or was revoked; 'argosy access grant --token' makes one")
    return Principal(name, "token", message.address, _unexpired(name, access, now))


def of_user(message: FromUser, machine: str) -> Principal:
    """A user of this machine."""
    return Principal(message.user, "user", machine, ADMINISTRATOR)


def of_sponsor(message: OnBehalf, machine: str, find: Find, now: float) -> Principal:
    """A sponsor with today's access, but never a higher role than at the request; raises :class:`UnknownCaller`."""
    name = message.sponsor.name
    access = find(message.sponsor.name)
    if not message.sponsor.needs_grant or (access is None and name == FOUNDER):
        access = ADMINISTRATOR
    if access is None:
        raise UnknownCaller(f"the access of {name} was revoked")
    if access.role is Role.ADMINISTRATOR and not message.sponsor.is_administrator:
        access = Access(Role.OPERATOR, access.ends, applications=(message.application,))
    return Principal(name, "rehearsal", machine, _unexpired(name, access, now))


def _unexpired(name: str, access: Access, now: float) -> Access:
    if access.ends <= now:
        raise UnknownCaller(
            f"the access of {name} has expired; 'argosy access grant' renews it, "
            "from an administrator's context or as root on a voter"
        )
    return access


def digest(secret: str) -> str:
    """The digest that is stored in place of a token's secret."""
    return hashlib.sha256(secret.encode()).hexdigest()
