"""What every v3 handler uses: checks of the caller's rights, requests to the store, and answers with a header."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from actors.replica.messages import NO_LEADER, Propose, Query, ReplicaStatus, Status
from argosy_core.store import auth
from argosy_core.store.commands import Command
from argosy_core.store.store import Store
from kernel.errors import ArgosyError, Grpc, code_of

from ..auth import own_leases
from ..backend import Backend
from ..members import MemberError, number_of
from ..policy import CLOSED, CONFINED, FOREIGN_LEASE, LOCKSMITH, Right, is_method_of_containers
from .convert import V3Error, auth_error, error_of
from .exchange import Document, Exchange, Header

logger = logging.getLogger("argosy.gateway")

#: Seconds a request may take before it is answered with an error.
REQUEST_S_MAX: Final = 5.0
#: Seconds that a call which can do without a leader waits for an election.
ELECTION_S: Final = 1.0

Then = Callable[[Any], None]


class Call:
    """One v3 call on a voter, over either protocol."""

    def __init__(self, backend: Backend, exchange: Exchange) -> None:
        self.backend = backend
        self.exchange = exchange
        self.user: str | None = None
        #: The unit that calls from its own container, if one does.
        self.placed = exchange.caller.placed

    # -- the caller ----------------------------------------------------------------------------

    def identify(self) -> None:
        """Find the user by token, else by certificate; raises for an invalid token, and for neither without guests."""
        state = self.backend.access.state()
        if not state.enabled or self.exchange.caller.administrator or self.placed is not None:
            return
        token = self.exchange.authorization
        if self.backend.unit_tokens.grants(token) is not None:
            return  # a unit's rights are looked up for each key
        if token:
            self.user = self.backend.access.user_of(token)
            if self.user is None:
                raise auth_error("invalid auth token")
        elif (certified := self.exchange.caller.certified) and certified in state.users:
            self.user = certified
        elif auth.GUEST not in state.roles:
            raise auth_error("permission denied" if certified else "user name is empty")

    def need(self, what: str, key: bytes, end: bytes | None = None) -> None:
        """Raise unless the caller may read (r) or write (w) the range."""
        policy = self.backend.policy
        if not policy.allows(self.exchange, self.user, what, key, end):
            # ``etcdctl endpoint health`` reads this key, and knows a store that works by etcd's exact words.
            is_probe = (what, key, end) == (auth.READ, b"health", None)
            raise _denied("" if is_probe else policy.denial(self.exchange, self.user, key, end))
        if what == auth.WRITE and policy.protects_lock(self.exchange, key, end):
            raise _denied(LOCKSMITH)

    def watch_check(self, key: bytes, end: bytes | None) -> Callable[[], str] | None:
        """Return a function that says why a new watch of a range must end, or None if it never has to."""
        return self.backend.policy.watch_check(self.exchange, self.user, partial(self._read_refusal, key, end))

    def _read_refusal(self, key: bytes, end: bytes | None) -> str:
        policy = self.backend.policy
        if policy.allows(self.exchange, self.user, auth.READ, key, end):
            return ""
        return policy.denial(self.exchange, self.user, key, end) or "the caller may no longer read these keys"

    @property
    def is_restricted(self) -> bool:
        """Whether the caller has only the permissions of roles other than root, or those of a unit."""
        if self.placed is not None:
            return True
        return not (self.backend.access.is_root(self.user) or self.exchange.caller.administrator)

    def need_keys(self, what: str, keys: list[bytes]) -> None:
        """Raise unless the caller may read (r) or write (w) each of these sorted keys.

        Most are covered by one permission, so the range that they span is tried first.
        """
        if len(keys) == 1:
            self.need(what, keys[0])
        elif keys and not self.backend.policy.allows(self.exchange, self.user, what, keys[0], keys[-1] + b"\0"):
            middle = len(keys) // 2
            self.need_keys(what, keys[:middle])
            self.need_keys(what, keys[middle:])

    def new_lease(self) -> int:
        """Return an id for a new lease of the caller."""
        service = self.backend.policy.service_of(self.exchange)
        if not service:
            return own_leases.new_common_lease()
        return own_leases.new_lease(service, self.backend.store().leases)

    def may_see_lease(self, lease: int) -> bool:
        """Return False if a unit calls from its container, and the lease is not one of its service."""
        return self.placed is None or own_leases.is_lease_of(self.placed.service, lease)

    def need_own_lease(self, lease: int) -> None:
        """Raise if a lease is not the caller's to use, whichever keys it has. The id 0 stands for none."""
        if not lease:
            return
        if not self.may_see_lease(lease):
            raise _denied(CONFINED)
        if self.placed is None and self.backend.policy.is_foreign_lease(self.exchange, self.user, lease):
            raise _denied(FOREIGN_LEASE)

    def need_method(self, path: str) -> None:
        """Raise if a unit calls from its container, and the method is not open to containers."""
        if self.placed is not None and not is_method_of_containers(path):
            raise _denied(CONFINED)

    def need_lease(self, lease: int) -> None:
        """Raise unless the caller may attach keys to a lease."""
        self.need_own_lease(lease)
        if lease and self.is_restricted:
            self._need_keys_of(lease)

    def need_renewal(self, lease: int) -> None:
        """Raise if a lease has a key that the caller may not write, and so may not keep alive."""
        if self.is_restricted or self.backend.policy.is_limited(self.exchange, self.user):
            self._need_keys_of(lease)

    def may_list_lease(self, keys: set[bytes]) -> bool:
        """Return whether the caller may read all keys of a lease."""
        policy = self.backend.policy
        if not keys or policy.allows(self.exchange, self.user, auth.READ, min(keys), max(keys) + b"\0"):
            return True
        for key in keys:  # noqa: SIM110 - a compiled generator would not stop at the first refusal
            if not policy.allows(self.exchange, self.user, auth.READ, key):
                return False
        return True

    def _need_keys_of(self, lease: int) -> None:
        held = self.backend.store().leases.get(lease)
        if held is None or not held.keys:
            return
        if not self.backend.policy.allows(self.exchange, self.user, auth.WRITE, min(held.keys), max(held.keys) + b"\0"):
            self.need_keys(auth.WRITE, sorted(held.keys))

    def need_token(self) -> None:
        """Raise for an anonymous caller where keys are closed; this also covers leases and compaction."""
        if not self.backend.policy.needs_token(self.exchange, self.user):
            return
        if self.backend.unit_tokens.grants(self.exchange.authorization) is None:
            raise _denied(CLOSED)

    def need_right(self, right: Right) -> None:
        """Raise unless the caller has this right."""
        policy = self.backend.policy
        if self.placed is not None and right is not Right.ANY:
            raise _denied(CONFINED)
        if not policy.has_right(self.exchange, self.user, right):
            raise _denied("" if right is Right.ROOT else policy.administrators_only)

    # -- answers -------------------------------------------------------------------------------

    def header(self, revision: int | None = None) -> Document:
        """The header of an answer; by default with the store's current revision."""
        return self._header(revision).document()

    def _header(self, revision: int | None) -> Header:
        replica = self.backend.replica()
        cluster = number_of(self.backend.cluster_id)
        member = number_of(replica.machine) if self.placed is None else cluster
        return Header(cluster, member, replica.store.revision if revision is None else revision, replica.raft.term)

    def respond(self, revision: int, fields: dict[str, Any]) -> None:
        """Answer with a header and fields in the exchange's ``form``."""
        self.exchange.answer(self._header(revision), fields)

    def reply(self, revision: int | None = None, **fields: object) -> None:
        """Answer with a header and fields in the JSON gateway's spelling."""
        self.exchange.answer_document({"header": self.header(revision), **fields})

    def send(self, revision: int | None = None, **fields: object) -> bool:
        """The same for one message of a stream; False if the client is gone."""
        return self.exchange.send({"header": self.header(revision), **fields})

    # -- the store -----------------------------------------------------------------------------

    def ask(self, message: object, then: Then, tolerated: str = "") -> None:
        """Ask the Raft peer; its errors, but for the code ``tolerated``, and those of ``then`` end the call."""

        def done(value: object, error: BaseException | None) -> None:
            if error is not None and not (tolerated and code_of(error) == tolerated):
                if not isinstance(error, ArgosyError):
                    logger.error("request for %s failed", self.exchange.path, exc_info=error)
                self.exchange.refuse(error_of(error))
                return
            try:
                then(value)
            except MemberError as of_members:
                self.exchange.refuse(of_members.v3)
            except V3Error as refusal:
                self.exchange.refuse(refusal)
            except Exception:
                self.fail()

        self.backend.peer.ask_back(message, done)

    def with_status(self, then: Callable[[ReplicaStatus], None]) -> None:
        """Ask for the Raft peer's status, as the caller may see it."""
        self.ask(Status(), lambda status: then(self.backend.shown_status(status, self.exchange.caller)))

    def fail(self) -> None:
        """Log the defect that is being handled, and end the call."""
        logger.exception("request for %s failed", self.exchange.path)
        self.exchange.refuse(V3Error(Grpc.INTERNAL, "etcdserver: the request could not be answered"))

    def propose(self, command: Command, then: Then, grows: bool = False) -> None:
        """Commit a command; one that ``grows`` the store is refused beyond the quota."""
        self.ask(Propose(command, REQUEST_S_MAX, bounded=grows), then)

    def query(self, function: Callable[[Store], object], then: Then, serializable: bool = False) -> None:
        """Read the store, linearizable by default."""
        self.ask(Query(function, not serializable, REQUEST_S_MAX), then)

    def when_current(self, then: Callable[[], None]) -> None:
        """Call ``then`` once this member has applied everything that was committed before the call."""
        self.query(lambda store: None, lambda _: then())

    def when_current_or_alone(self, then: Callable[[], None]) -> None:
        """The same; but without a quorum, ``then`` gets this member's copy as it is."""
        seconds = REQUEST_S_MAX if self.backend.has_leader() else ELECTION_S
        self.ask(Query(lambda store: None, True, seconds), lambda _: then(), NO_LEADER)


def _denied(reason: str) -> V3Error:
    return V3Error(Grpc.PERMISSION_DENIED, "etcdserver: permission denied" + (f": {reason}" if reason else ""))
