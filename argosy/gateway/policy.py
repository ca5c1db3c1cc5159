"""Who may call which route, and touch which keys.

Every decision of the gateway about access is made here; the APIs only word the refusal in their own way.  Callers are
identified in ``auth/`` and ``http/caller.py``.

====================================  ==========================================================================
route                                 who may call it
====================================  ==========================================================================
``/metrics``                          everybody, under any host name (:func:`is_scrape`)
every other route                     no page of another web site (:func:`cross_site_refusal`), and:
``/health``, ``/version``, FleetLock  everybody
operators' commands                   administrators (:func:`is_command`)
fleet's API                           :func:`may_use_fleet_api`; the control actor checks the role of a token
the web page                          :meth:`Policy.may_view_page`
``/v2/keys``, and keys in v3          :meth:`Policy.allows`, :meth:`Policy.protects_lock`
the rest of ``/v2``                   :meth:`Policy.may_use_v2_admin`
``/v3`` and gRPC                      :data:`V3_RIGHTS`
====================================  ==========================================================================

A unit that has connected inside its own container is confined, whatever that table allows: see
:func:`is_open_to_containers`.  It has the keys of its ``Keys=``, and the leases of its service.

At a machine's listener, ``open-keys`` decides what an anonymous caller may use. If it is false, that is only what a
unit's token opens. If it is true, that is everything. By default, it is all keys that no unit names; the others are
open to the units that name them, and to root and the host's own user on a voter.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from typing import Final, Protocol

from argosy.control.access import ADMINISTRATOR, EtcdRequest, Principal
from argosy_core.store import auth, locks
from argosy_core.store.store import prefix_end
from kernel.address import Address
from transport.local import COMMAND_PATH

from .auth.named_keys import NamedKeys, Span
from .auth.operators import token_of
from .auth.unit_tokens import UnitTokens, describe
from .auth.users import Access
from .http.caller import Caller, FindOrigin, Origin, foreign
from .http.request import Request

#: The reason given to callers who may not change locksmith's record of the reboot lock.
LOCKSMITH: Final = "locksmith's record can be changed where the host's configuration has locksmith-clients = true"
#: The reason given to callers who need the token of a unit to touch a key.
CLOSED: Final = (
    "keys are closed here (open-keys = false): a unit may use those of Keys= in its file, with $ARGOSY_TOKEN "
    "as Authorization: Bearer TOKEN"
)
#: The reason given to a stranger, after the first named key that it has asked for.
NAMED: Final = (
    "is closed, because a unit names it in x-argosy.keys or Keys=; name it in the caller's unit too, use 'argosy kv', "
    "or connect as root on a voter"
)
#: The reason given to a caller who asks for the lease of another service.
FOREIGN_LEASE: Final = "this lease belongs to another service; ask for a new one without choosing its ID"
#: The reason with which a watch ends together with its token.
TOKEN_ENDED: Final = "the unit's token has ended, because the unit was restarted or has left its machine"  # noqa: S105
#: The characters of a key that a refusal shows.
_SHOWN_CHARACTERS_MAX: Final = 80
_STRANGER: Final = Origin()
#: The reason given to a unit that asks for more inside its own container.
CONFINED: Final = "a container reaches only the keys in its x-argosy.keys or Keys=, and the leases of its service"
#: Callers may use locksmith's keys even where others need a token; :meth:`Policy.protects_lock` restricts changes.
_LOCKSMITH_KEYS = (auth.READ + auth.WRITE, locks.SEMAPHORES, prefix_end(locks.SEMAPHORES))
#: Resources of fleet's API that everybody may read.  Units are not among them: ``Environment=`` may hold passwords.
PUBLIC_FLEET_RESOURCES: Final = frozenset({"state", "machines", "discovery"})


@dataclass(frozen=True, slots=True)
class FleetAccess:
    """How a host of a fleet is operated through its sockets; the executable ``etcd`` has no fleet."""

    #: the control actor, which carries out operators' commands
    control: Address
    #: Unix sockets at which root and the host's own user are administrators
    sockets: tuple[Path, ...]
    #: names of this host that a ``Host`` header may contain, besides addresses
    names: frozenset[str]
    #: whether callers who are not administrators may change locksmith's record of the reboot lock
    locksmith_clients: bool = False
    #: whether anonymous callers may read and write keys; None: only those that no unit names
    open_keys: bool | None = None
    find_origin: FindOrigin = lambda client, server: _STRANGER

    def origin_of(self, caller: Caller) -> Origin:
        """Return who has made a connection. The first call for each connection asks the kernel."""
        return _STRANGER if caller.peer is None else caller.peer.origin(self.find_origin)


class Credentials(Protocol):
    """What is known about the sender of an HTTP request or a v3 call."""

    @property
    def caller(self) -> Caller:
        """The peer of the connection."""

    @property
    def client(self) -> str:
        """The address that limits apply to."""

    @property
    def authorization(self) -> str:
        """The token or ``Authorization`` header; empty if there is none."""


class Right(Enum):
    """Which callers may use a v3 method."""

    ANY = "everybody; methods that touch keys check the user's roles"
    ROOT = "administrators and etcd's root user; everybody while authentication is off"
    USERS = "see Policy.manages_users"
    OPERATE = "see Policy.operates"


#: The right that each v3 method needs, by its path below ``/v3``.  A method that is missing here cannot be called.
V3_RIGHTS: Final[dict[str, Right]] = {
    "/kv/range": Right.ANY,
    "/kv/put": Right.ANY,
    "/kv/deleterange": Right.ANY,
    "/kv/txn": Right.ANY,
    "/kv/compaction": Right.ANY,
    "/watch": Right.ANY,
    "/lease/grant": Right.ANY,
    "/lease/revoke": Right.ANY,
    "/lease/keepalive": Right.ANY,
    "/lease/timetolive": Right.ANY,
    "/lease/leases": Right.ANY,
    "/lock/lock": Right.ANY,
    "/lock/unlock": Right.ANY,
    "/election/campaign": Right.ANY,
    "/election/proclaim": Right.ANY,
    "/election/leader": Right.ANY,
    "/election/observe": Right.ANY,
    "/election/resign": Right.ANY,
    "/cluster/member/list": Right.ANY,
    "/cluster/member/add": Right.OPERATE,
    "/cluster/member/remove": Right.OPERATE,
    "/cluster/member/update": Right.OPERATE,
    "/cluster/member/promote": Right.OPERATE,
    "/maintenance/status": Right.ANY,
    "/maintenance/alarm": Right.ANY,
    "/maintenance/defragment": Right.OPERATE,
    "/maintenance/hash": Right.ROOT,
    "/maintenance/hashkv": Right.ROOT,
    "/maintenance/snapshot": Right.OPERATE,
    "/maintenance/transfer-leadership": Right.OPERATE,
    "/maintenance/downgrade": Right.ROOT,
    "/auth/enable": Right.USERS,
    "/auth/disable": Right.USERS,
    "/auth/status": Right.ANY,
    "/auth/authenticate": Right.ANY,
    "/auth/user/add": Right.USERS,
    "/auth/user/get": Right.ANY,
    "/auth/user/list": Right.USERS,
    "/auth/user/delete": Right.USERS,
    "/auth/user/changepw": Right.USERS,
    "/auth/user/grant": Right.USERS,
    "/auth/user/revoke": Right.USERS,
    "/auth/role/add": Right.USERS,
    "/auth/role/get": Right.ANY,
    "/auth/role/list": Right.USERS,
    "/auth/role/delete": Right.USERS,
    "/auth/role/grant": Right.USERS,
    "/auth/role/revoke": Right.USERS,
}
#: v3 methods that anonymous callers may use while authentication is on.
V3_ANONYMOUS: Final = frozenset({"/auth/authenticate", "/auth/status"})
#: Prefixes of the v3 methods that ``open-keys = false`` closes; members, status and alarms stay open.
V3_KEY_METHODS: Final = ("/kv/", "/watch", "/lease/", "/lock/", "/election/")
#: v3 methods that are recorded in the audit log: the privileged ones that change something.
V3_AUDITED: Final = frozenset(
    path
    for path, right in V3_RIGHTS.items()
    if right in (Right.OPERATE, Right.USERS) and not path.endswith(("/list", "/get", "/snapshot"))
)


def is_scrape(request: Request) -> bool:
    """Whether a request reads this host's metrics."""
    return request.path == "/metrics" and request.method in ("GET", "HEAD")


def is_about_keys(path: str) -> bool:
    """Return whether a path of v2 or v3 is for keys, watches, leases, locks or elections."""
    return path.removeprefix("/v3beta").removeprefix("/v3").startswith(("/v2/keys", *V3_KEY_METHODS))


def is_open_to_containers(path: str, method: str = "GET") -> bool:
    """Return whether a unit may request a path inside its own container. In v3, the method decides."""
    if path.removesuffix("/") in ("/v2/machines", "/v2/members", "/v2/members/leader", "/v2/stats/self"):
        return method in ("GET", "HEAD")
    return path.startswith(("/v2/keys/", "/v3/", "/v3beta/")) or path in ("/v2/keys", "/version", "/health")


def is_method_of_containers(path: str) -> bool:
    """Return whether a unit may call a v3 method inside its own container."""
    if path in ("/cluster/member/list", "/maintenance/status", "/maintenance/alarm"):
        return True
    return path.startswith(V3_KEY_METHODS) and path != "/kv/compaction"


def cross_site_refusal(fleet: FleetAccess, request: Request) -> str:
    """Why a request is refused that another web site may have sent; empty if it is accepted.

    Prometheus calls a host by whatever name its service discovery has, so metrics are served under any name.
    """
    caller = request.caller
    refusal = foreign(
        request.method, request.header("host"), request.header("origin"), None if caller.has_tls else fleet.names
    )
    return "" if refusal and (caller.administrator or is_scrape(request)) else refusal


def is_command(request: Request) -> bool:
    """Whether a request is a command of an administrator; for other callers the route does not exist."""
    return request.path == COMMAND_PATH and request.caller.administrator


def is_public_fleet_route(method: str, resource: str) -> bool:
    """Whether a route of fleet's API needs no credentials."""
    return method == "GET" and resource in PUBLIC_FLEET_RESOURCES


def may_use_fleet_api(request: Request, resource: str) -> bool:
    """Whether a request to fleet's API is passed to the control actor."""
    return is_public_fleet_route(request.method, resource) or request.caller.administrator or bool(token_of(request))


class Policy:
    """The rules that depend on etcd's users and roles.  ``user`` is an authenticated etcd user, or None."""

    def __init__(self, fleet: FleetAccess | None, access: Access, unit_tokens: UnitTokens, named: NamedKeys) -> None:
        """``fleet``: None if only the store runs; then etcd's rules apply."""
        self._fleet = fleet
        self._access = access
        self._unit_tokens = unit_tokens
        self._named = named
        #: Whether anonymous callers need the token of a unit to touch keys.
        self.keys_are_closed = fleet is not None and fleet.open_keys is False
        #: Whether the keys that units name are closed to strangers, and all others are open.
        self.closes_named_keys = fleet is not None and fleet.open_keys is None
        #: Whether the leases of a service that names keys are closed to all others.
        self.closes_leases = self.keys_are_closed or self.closes_named_keys

    # -- routes ----------------------------------------------------------------------------

    def operates(self, sender: Credentials, user: str | None) -> bool:
        """Whether the sender may change members, maintain the store and take its snapshot.

        etcd's users have no rights over the fleet.
        """
        return sender.caller.administrator if self._fleet is not None else self._access.is_root(user)

    def manages_users(self, sender: Credentials, user: str | None) -> bool:
        """Whether the sender may manage etcd's users: administrators, and etcd's root if authentication is enabled."""
        is_root = self._access.state().enabled and self._access.is_root(user)
        return is_root or self.operates(sender, user)

    def has_right(self, sender: Credentials, user: str | None, right: Right) -> bool:
        """Whether the sender may call v3 methods that need this right."""
        if right is Right.OPERATE:
            return self.operates(sender, user)
        if right is Right.USERS:
            return self.manages_users(sender, user)
        return right is Right.ANY or sender.caller.administrator or self._access.is_root(user)

    def may_use_v2_admin(self, request: Request, user: str | None, parts: list[str]) -> bool:
        """Whether a request may use a route of v2's administration; ``parts``: its path below ``/v2``."""
        reads = request.method in ("GET", "HEAD")
        if parts[0] == "auth":
            return (reads and parts[1:] == ["enable"]) or self.manages_users(request, user)
        return reads or self.operates(request, user)

    def may_view_page(self, sender: Credentials, user: str | None) -> bool:
        """Whether the sender may see the web page: everybody, or only users while authentication is on."""
        return user is not None or sender.caller.administrator or not self._access.state().enabled

    @property
    def administrators_only(self) -> str:
        """Tells a refused caller how administrators connect; empty where etcd's rules apply."""
        if self._fleet is None:
            return ""
        where = f"unix://{self._fleet.sockets[0]}"
        return f"only administrators may do this: as root or the host's own user of a voter, use {where}"

    def audit(self, sender: Credentials, user: str | None, method: str, path: str) -> None:
        """Record a request that changes members, users or the store in the audit log."""
        if self._fleet is None:
            return
        caller = sender.caller
        name, proof = (caller.user, "user") if caller.administrator else (user or "", "etcd user")
        who = Principal(name, proof, sender.client or "this machine", ADMINISTRATOR)
        self._fleet.control.offer(EtcdRequest(who, f"{method} {path[:200]}"))

    # -- keys ------------------------------------------------------------------------------

    def allows(self, sender: Credentials, user: str | None, what: str, key: bytes, end: bytes | None = None) -> bool:
        """Whether the sender may read (r) or write (w) all of a range."""
        if sender.caller.placed is not None:
            return auth.covers(self._unit_tokens.grants_of_placed(sender.caller.placed), what, key, end)
        if sender.caller.administrator:
            return True
        needs_token = self.needs_token(sender, user)
        if not needs_token and self._access.allows(user, what, key, end):
            named = self._named.within(key, end) if self.closes_named_keys and user is None else None
            return not named or self._allows_named(sender, what, named)
        of_unit = self._unit_tokens.grants(sender.authorization) or ()
        return auth.covers((*of_unit, _LOCKSMITH_KEYS) if needs_token else of_unit, what, key, end)

    def _allows_named(self, sender: Credentials, what: str, named: list[Span]) -> bool:
        """Return whether an anonymous sender may use ranges that units name. The cheapest proof is tried first."""
        grants: list[auth.Grant] = [_LOCKSMITH_KEYS]
        if sender.authorization:
            grants += self._unit_tokens.grants(sender.authorization) or ()
            if _covers_all(grants, what, named):
                return True
        origin = self._origin(sender)
        if origin.has_all_keys:
            return True
        if origin.unit is not None:
            grants += self._named.grants_of(origin.unit)
            if _covers_all(grants, what, named):
                return True
            grants += self._unit_tokens.grants_of_placed(origin.unit)  # Its run may have lost its placement.
        return _covers_all(grants, what, named)

    def _origin(self, sender: Credentials) -> Origin:
        if self._fleet is None or not self.closes_named_keys:
            return _STRANGER
        return self._fleet.origin_of(sender.caller)

    def is_limited(self, sender: Credentials, user: str | None) -> bool:
        """Return whether ``open-keys`` may deny the sender a key."""
        if user is not None or sender.caller.administrator:
            return False
        return self.keys_are_closed or (self.closes_named_keys and not self._named.is_empty())

    def watch_check(
        self, sender: Credentials, user: str | None, refusal: Callable[[], str]
    ) -> Callable[[], str] | None:
        """Return a function that says why a new watch must end, or None if it may last as long as its connection.

        ``refusal`` says why the sender may not read the watch's keys, and returns an empty string while it may.
        """
        caller = sender.caller
        if self._fleet is None or user is not None or caller.administrator or caller.placed is not None:
            return None
        if self._fleet.open_keys and not self._access.state().enabled:
            return None
        token = sender.authorization
        if self._unit_tokens.holder(token) is None:
            return refusal
        return lambda: TOKEN_ENDED if self._unit_tokens.holder(token) is None else refusal()

    def needs_token(self, sender: Credentials, user: str | None) -> bool:
        """Whether the sender may touch keys only with the token of a unit."""
        caller = sender.caller
        return self.keys_are_closed and user is None and not caller.administrator and caller.placed is None

    def denial(self, sender: Credentials, user: str | None, key: bytes, end: bytes | None) -> str:
        """Return what a sender is told when it may not touch a range, or an empty string for etcd's own words."""
        if sender.caller.placed is not None:
            return f"{CONFINED}; this one has {describe(self._unit_tokens.grants_of_placed(sender.caller.placed))}"
        if not self.needs_token(sender, user):
            return self._denial_of_named(sender, key, end) if self.is_limited(sender, user) else ""
        of_unit = self._unit_tokens.grants(sender.authorization)
        return CLOSED if of_unit is None else f"{CLOSED}; this one has {describe(of_unit)}"

    def _denial_of_named(self, sender: Credentials, key: bytes, end: bytes | None) -> str:
        named = self._named.within(key, end)
        if not named or (self._access.state().enabled and not self._access.roles(None)):
            return ""
        unit = self._unit_tokens.holder(sender.authorization) or self._origin(sender).unit
        grants = self._named.grants_of(unit) if unit is not None else ()
        start, _ = next((span for span in named if not auth.covers(grants, auth.READ, *span)), named[0])
        denial = f"{start.decode(errors='replace')[:_SHOWN_CHARACTERS_MAX]!r} {NAMED}"
        return denial if unit is None else f"{denial}; this unit has {describe(grants)}"

    def protects_lock(self, sender: Credentials, key: bytes, end: bytes | None = None) -> bool:
        """Whether a range contains locksmith's record of the reboot lock, and the sender may not change it."""
        caller = sender.caller
        if self._fleet is None or caller.administrator or (self._fleet.locksmith_clients and caller.placed is None):
            return False
        if end is None:
            return key.startswith(locks.SEMAPHORES)
        return key < prefix_end(locks.SEMAPHORES) and (not end or end > locks.SEMAPHORES)

    # -- leases ----------------------------------------------------------------------------

    def service_of(self, sender: Credentials) -> str:
        """Return the service that owns the sender's new leases, or an empty string if they belong to none."""
        if sender.caller.placed is not None:
            return sender.caller.placed.service
        if not self.closes_leases or self._named.is_empty():
            return ""
        unit = self._unit_tokens.holder(sender.authorization) or self._origin(sender).unit
        return unit.service if unit is not None and self._named.names_keys(unit.service) else ""

    def is_foreign_lease(self, sender: Credentials, user: str | None, lease: int) -> bool:
        """Return whether a lease belongs to a service that names keys, and the sender may not act for that."""
        if not self.closes_leases or sender.caller.administrator or auth.ROOT in self._access.roles(user):
            return False
        owner = self._named.owner_of(lease)
        return bool(owner) and owner != self.service_of(sender) and not self._origin(sender).has_all_keys


def _covers_all(grants: list[auth.Grant], what: str, spans: list[Span]) -> bool:
    return all(auth.covers(grants, what, low, high) for low, high in spans)
