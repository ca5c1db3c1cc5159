"""What the handlers of etcd's APIs share on a voter: the Raft peer, the policy, watches and worker threads."""

from __future__ import annotations

import asyncio
import logging
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from actors.replica.messages import ReplicaStatus
from actors.replica.state import Replica
from argosy_core.store import locks
from argosy_core.store.store import Store
from kernel.actor import Actor
from kernel.address import Address

from .auth.named_keys import NamedKeys
from .auth.unit_tokens import UnitTokens
from .auth.users import Access
from .http.backlog import Backlog
from .http.budget import Bytes
from .http.caller import Caller
from .http.request import Request
from .large_reads import Gateway, LargeReads
from .members import Member, as_one_member, urls_for
from .policy import FleetAccess, Policy
from .settings import ApiSettings
from .status import CORS
from .subscriptions import Turns, WatchSubscriptions
from .v3.leaderless import LeaderlessStreams
from .v3.queues import Queues

logger = logging.getLogger("argosy.gateway")


#: Threads that verify passwords; more would only take the processor from the store.
PASSWORD_THREADS = 1


class Backend:
    """Belongs to one incarnation of the gateway, and is used only on the event loop's thread."""

    def __init__(
        self,
        gateway: Actor,
        loop: asyncio.AbstractEventLoop,
        peer: Address,
        cluster: str,
        secure: bool,
        fleet: FleetAccess | None,
        held: Bytes,
        backlog: Backlog,
        settings: ApiSettings = ApiSettings(),
    ) -> None:
        """``gateway``: the actor whose timers handlers use; ``fleet``: None if only the store runs."""
        self.settings = settings
        self.backlog = backlog
        self._loop = loop
        self._has_fleet = fleet is not None
        self._password_threads = ThreadPoolExecutor(PASSWORD_THREADS, "passwords")
        self._listing_thread = ThreadPoolExecutor(1, "listings")
        self.after = gateway.after
        self.every = gateway.every
        self.peer = peer
        self.cluster_id = cluster[:16]
        #: whether members use TLS, and whether the cluster signs their certificates, so that they join with tokens
        self.secure = secure
        self.signs = secure and fleet is not None
        self.started_ms = int(time.time() * 1000)
        #: These let pages of other web sites read answers; with a fleet, that would let them change things.
        self.cors = CORS if fleet is None and settings.origins is None else {}
        self.access = Access(self.store, self._run_password_check, time.time, settings.token_s)
        self.unit_tokens = UnitTokens(self.store)
        self.named_keys = NamedKeys(self.store)
        self.policy = Policy(fleet, self.access, self.unit_tokens, self.named_keys)
        self.turns = Turns(self.after, time.monotonic)  # the loop's clock counts whole milliseconds
        self.subscriptions: WatchSubscriptions = WatchSubscriptions(self)
        self.large_reads = LargeReads(Gateway(self.turns, self.store, loop.time, self.after, held.cut_off))
        self.queues = Queues(self)
        self.leaderless = LeaderlessStreams(self.after, self.has_leader)
        #: The number of v3 watches on each connection.
        self.watches: Counter[object] = Counter()

    def close(self) -> None:
        """Cancel the work that waits for a thread."""
        self.access.queue.clear()
        self._password_threads.shutdown(wait=False, cancel_futures=True)
        self._listing_thread.shutdown(wait=False, cancel_futures=True)

    # -- the Raft peer ---------------------------------------------------------------------

    def ask_peer(self, message: object, then: Callable[[Any, BaseException | None], None]) -> None:
        """Ask the Raft peer; the reply arrives on the event loop."""
        self.peer.ask_back(message, then)

    def tell(self, message: object) -> None:
        """Send a message to the Raft peer."""
        self.peer.offer(message)

    def replica(self) -> Replica:
        """The state of this host's replica: read only."""
        replica: Replica = self.peer.view
        return replica

    def store(self) -> Store:
        """This host's copy of the store: read only, and possibly behind the leader's."""
        replica: Replica = self.peer.view
        return replica.store

    def rights_version(self) -> int:
        """A number that changes whenever the rights of a caller may have changed."""
        return self.named_keys.version()

    def must_catch_up(self) -> bool:
        """Whether requests for keys have to wait, because a copy that was just loaded may lack units that name them."""
        return self.policy.closes_named_keys and not self.replica().is_current

    def quarantine(self) -> str:
        """Why that copy must not be served; empty if it may."""
        return self.replica().quarantine

    def has_leader(self) -> bool:
        """Whether this member knows a leader."""
        return bool(self.replica().raft.leader)

    def raft_position(self) -> tuple[int, int]:
        """The current Raft index and term, for headers."""
        raft = self.replica().raft
        return raft.log.applied, raft.term

    def log_time_ms(self) -> int:
        """The log's time, which TTLs are measured against."""
        return self.replica().log_time_ms()

    def decides_lock(self, key: bytes) -> bool:
        """Whether changing a key changes the reboot lock."""
        return self._has_fleet and bool(locks.group_of(key))

    # -- threads ---------------------------------------------------------------------------

    def run_listing[T](self, work: Callable[[], T], then: Callable[[T | None], None]) -> None:
        """Run a large listing in its own thread, so that password checks do not wait for it; None if it failed."""
        self._run(self._listing_thread, work, then)

    def _run_password_check[T](self, work: Callable[[], T], then: Callable[[T | None], None]) -> None:
        self._run(self._password_threads, work, then)

    def _run[T](self, threads: ThreadPoolExecutor, work: Callable[[], T], then: Callable[[T | None], None]) -> None:
        def done(future: asyncio.Future[T]) -> None:
            if future.cancelled():
                return
            if future.exception() is not None:
                logger.error("a worker thread of the gateway failed", exc_info=future.exception())
            then(None if future.exception() else future.result())

        self._loop.run_in_executor(threads, work).add_done_callback(done)

    # -- parts of answers ------------------------------------------------------------------

    def plain(self, request: Request, status: int, text: str, allow: str = "HEAD,GET,PUT,POST,DELETE") -> None:
        """Answer with a line of text; ``allow`` is the ``Allow`` header of status 405."""
        headers = {**self.cors, "X-Content-Type-Options": "nosniff"}
        if status == 405 and allow:
            headers["Allow"] = allow
        request.answer(status, text.encode() + b"\n", "text/plain; charset=utf-8", headers)

    def shown_status(self, status: ReplicaStatus, caller: Caller) -> ReplicaStatus:
        """Return the status as a caller may see it. A container learns nothing about the machines."""
        return status if caller.placed is None else as_one_member(status, self.cluster_id)

    def shown(self, members: list[Member], caller: Caller) -> list[Member]:
        """The members for a listing.  Clients switch to the URLs in it, so hosts list those of the caller's scheme."""
        if not self._has_fleet:
            return members
        return [member._replace(client_urls=urls_for(member, caller.has_tls)) for member in members]

    def v2_headers(self, revision: int, raft: tuple[int, int] | None) -> dict[str, str]:
        """etcd v2's headers of an answer about keys."""
        out = {**self.cors, "X-Etcd-Cluster-Id": self.cluster_id, "X-Etcd-Index": str(revision)}
        if raft is not None:
            out["X-Raft-Index"], out["X-Raft-Term"] = str(raft[0]), str(raft[1])
        return out
