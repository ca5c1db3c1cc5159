"""The gateway of a host: etcd's v2 and v3 APIs, metrics, health and version, with gRPC on the same port.

The actor owns the listening sockets (doors), asks the actor that can answer a request, and writes the
answer when it arrives.  It never blocks.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any, ClassVar

from actors.operator.access import ADMINISTRATOR, EtcdRequest, Principal
from actors.replica.messages import Query, ReplicaUp
from actors.replica.state import Replica
from brain import auth, locks
from brain.store import Store, prefix_end
from fleet.records import MACHINES
from fleet.version import HEEDS_LOCKSMITH, older_voters
from kernel.actor import Actor, handles
from kernel.host_port import join_host_port
from metrics.exporter import CONTENT_TYPE, Exporter
from metrics.sample import Sample
from transport.local import COMMAND_PATH

from . import command_api, fleet_api, fleetlock, web
from .auth.unit_tokens import UnitTokens
from .auth.users import Access
from .grpc.server import GrpcServer
from .http.caller import foreign
from .http.request import Request
from .http.server import HttpServer
from .members import number_of
from .subscriptions import Turns, WatchSubscriptions
from .v2 import convert
from .v2.admin import AdminRequest
from .v2.keys import Keys
from .v3.encoding import Form, lean
from .v3.large_range import LargeRanges
from .v3.messages import STREAMS
from .v3.request import V3Request
from .v3.services import Leaders, Queue

logger = logging.getLogger("argosy.door")

#: Seconds a health check waits for a quorum.
HEALTH_S_MAX = 2.0
#: In the query of ``/health``: only the store counts, not the problems of the machine that answers.
EXCLUDE_MACHINE = "exclude=MACHINE"
#: It has no details, because ``/health`` needs no authentication.
_CANNOT_WRITE = b'{"health":"false","reason":"this machine cannot write; see argosy machine list"}'
#: Threads that verify passwords; more would only take the processor from the store.
PASSWORD_THREADS = 1
ETCD_VERSION = {"etcdserver": "3.4.23", "etcdcluster": "3.4.0"}
CORS = {
    "Access-Control-Allow-Headers": "accept, content-type, authorization",
    "Access-Control-Allow-Methods": "POST, GET, OPTIONS, PUT, DELETE",
    "Access-Control-Allow-Origin": "*",
}
#: Requests whose bodies are streamed.
STREAMED = frozenset(version + path for version in ("/v3", "/v3beta") for path in STREAMS)
#: Callers may use locksmith's keys even where others need a token; :meth:`Gateway.keeps_lock` restricts changes.
_LOCKSMITHS = (auth.READ + auth.WRITE, locks.SEMAPHORES, prefix_end(locks.SEMAPHORES))
_ADMIN = ("/v2/machines", "/v2/members", "/v2/stats", "/v2/auth")


@dataclass(frozen=True, slots=True)
class FleetAccess:
    """How a host of a fleet is operated through its sockets; the executable ``etcd`` has no fleet."""

    #: the control actor, which carries out operators' commands
    control: Any
    #: Unix sockets at which root and the host's own user are administrators
    sockets: tuple[Path, ...]
    #: names of this host that a ``Host`` header may contain, besides addresses
    names: frozenset[str]
    #: whether callers who are no administrators may change locksmith's record of the reboot lock
    locksmith_clients: bool = False
    #: whether callers without a name may read and write keys
    open_keys: bool = True


def is_scrape(request: Request) -> bool:
    """Whether a request reads this host's metrics."""
    return request.path == "/metrics" and request.method in ("GET", "HEAD")


class ListeningActor(Actor):
    """The listening sockets of a host; ``dispatch`` answers the requests."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        addresses: list[tuple[str, int]],
        fleet: FleetAccess | None,
        on_open: Callable[[BaseException | None], None],
        dispatch: Callable[[Request], None],
    ) -> None:
        """``addresses``: each serves HTTP/1.1 and gRPC, and so do the sockets of ``fleet``."""
        super().__init__()
        self._loop = loop
        self._addresses = addresses
        self.fleet = fleet
        self._on_open = on_open
        self._task: Any = None
        self._answer = dispatch
        self.server = HttpServer(self._receive, STREAMED)
        self.grpc = GrpcServer(self.server)
        self.server.streams_of_http2 = self.grpc
        self.requests: dict[str, int] = {}

    def on_start(self) -> None:
        """Open the sockets."""
        self._task = self._loop.create_task(self._listen())

    async def _listen(self) -> None:
        for host, port in self._addresses:
            for attempt in range(20):
                try:
                    await self.server.listen(host, port)
                    break
                except OSError as error:
                    if attempt == 19 or self.actor_inbox.incarnation == 0:
                        address = join_host_port(host, port)
                        self._on_open(OSError(f"the door {address} cannot be opened: {error.strerror}"))
                        return
                    await asyncio.sleep(0.1)  # the previous incarnation's socket may still be closing
        for path in self.fleet.sockets if self.fleet is not None else ():
            try:
                await self.server.listen_unix(path)
            except OSError as error:
                self._on_open(OSError(f"the socket {path} cannot be opened: {error.strerror}"))
                return
        self._on_open(None)

    def metrics(self) -> Iterator[Sample]:
        """Requests over HTTP, and calls over gRPC by the names that etcd's dashboards use."""
        for method, count in self.requests.items():
            yield Sample("argosy_http_requests", count, (method,))
        yield Sample("argosy_http_connections", len(self.server.connections))
        yield Sample("argosy_http_cut_off", self.server.cut_off)
        for call, count in self.grpc.started.items():
            yield Sample("grpc_server_started", count, call)
        for outcome, count in self.grpc.handled.items():
            yield Sample("grpc_server_handled", count, outcome)

    def _receive(self, request: Request) -> None:
        """Answer a request, unless another web site may have sent it.

        Prometheus calls a host by whatever name its service discovery has, so metrics are served under any name.
        """
        if self.fleet is not None and not request.caller.administrator and not is_scrape(request):
            host, origin = request.header("host"), request.header("origin")
            refusal = foreign(request.method, host, origin, self.fleet.names)
            if refusal:
                request.answer(403, refusal.encode() + b"\n", "text/plain; charset=utf-8")
                return
        elif self.fleet is not None and request.path == COMMAND_PATH:
            command_api.answer(self.fleet.control, request)
            return
        self._answer(request)

    def fails_health(self, request: Request) -> bool:
        """Answer a request for ``/health`` if this machine cannot write; whether it was answered."""
        if not self.system.problems.cannot_write or EXCLUDE_MACHINE in request.query.split("&"):
            return False
        request.answer(503, _CANNOT_WRITE, "text/plain; charset=utf-8", CORS)
        return True

    def on_stop(self) -> None:
        """Close the sockets."""
        self.server.close()
        self._task.cancel()

    def on_failure(self, *_: Any) -> None:
        """Close the sockets; the next incarnation opens them again."""
        self.on_stop()


class Gateway(ListeningActor):
    """See the module docstring."""

    etcd_version: ClassVar[str] = ETCD_VERSION["etcdserver"]

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        addresses: list[tuple[str, int]],
        cluster: str,
        secure: bool,
        raft_ref: Any,
        exporter: Exporter,
        on_open: Callable[[BaseException | None], None],
        fleet: FleetAccess | None = None,
    ) -> None:
        """``fleet``: None if only the store runs: then etcd's rules apply, and there is no fleet API."""
        super().__init__(loop, addresses, fleet, on_open, self._dispatch)
        self.control = fleet.control if fleet is not None else None
        #: these let pages of other web sites read answers; with a fleet, that would let them change things
        self.cors = CORS if fleet is None else {}
        self.v3_headers = {**self.cors, "Grpc-Metadata-Content-Type": "application/grpc"}
        self.grpc.has_store = True
        self._raft = raft_ref
        self._exporter = exporter
        self._threads = ThreadPoolExecutor(PASSWORD_THREADS, "passwords")
        self._lister = ThreadPoolExecutor(1, "listings")
        self.cluster_id = cluster[:16]
        self.secure = secure
        self.started_ms = int(time.time() * 1000)
        self.turns = Turns(self.after, loop.time)
        self.feeds = WatchSubscriptions(self)
        self.large_ranges = LargeRanges(self.turns)
        self.leaders = Leaders()
        self.queues: dict[bytes, Queue] = {}  # by the name of a lock or an election
        self.watches: Counter[object] = Counter()  # of v3, by connection
        self.look = web.Look(self.control, loop.time)
        self.stops = fleet_api.Stops(loop.time)
        self.access = Access(self.store, self._elsewhere, time.time)
        self.unit_tokens = UnitTokens(self.store)
        self.keys = Keys(self, raft_ref)

    def on_start(self) -> None:
        """Open the sockets."""
        super().on_start()
        self.system.subscribe(ReplicaUp, self.actor_ref)
        if self.replica().is_up:  # it was up already, so no ``ReplicaUp`` follows
            self.feeds.renew()

    def on_stop(self) -> None:
        """Close the sockets."""
        super().on_stop()
        self.access.queue.clear()
        self._threads.shutdown(wait=False, cancel_futures=True)
        self._lister.shutdown(wait=False, cancel_futures=True)

    def metrics(self) -> Iterator[Sample]:
        """Requests, calls and watches."""
        yield from super().metrics()
        yield Sample("argosy_http_watches", len(self.feeds))

    @handles(ReplicaUp)
    def _on_replica_up(self, _: ReplicaUp) -> None:
        """The Raft peer was restarted: continue all open watches."""
        self.feeds.renew()

    # -- dispatch ------------------------------------------------------------------------

    def _dispatch(self, request: Request) -> None:
        path = request.path
        self.requests[request.method] = self.requests.get(request.method, 0) + 1
        if path == "/v2/keys" or path.startswith("/v2/keys/"):
            self.keys.answer(request)
        elif path in ("/v3", "/v3beta") or (path.startswith("/v3") and "//" in path):
            clean = "/".join(["", *filter(None, path.split("/"))]) if "//" in path else path + "/"
            request.answer(301, b"", "", {**self.cors, "Location": clean})
        elif path.startswith("/v3/"):
            V3Request(self, request).run(path[3:])
        elif path.startswith("/v3beta/"):
            V3Request(self, request).run(path[7:])
        elif path.startswith(_ADMIN):
            AdminRequest(self, request).run()
        elif self.control is not None and path.startswith(fleet_api.PREFIXES):
            fleet_api.FleetRequest(self, request).run()
        elif self.control is not None and path in fleetlock.PATHS:
            fleetlock.LockRequest(self, request).run()
        elif self.control is not None and web.is_page(path):
            web.PageRequest(self, request).run()
        elif path not in _PAGES:
            self.plain(request, 404, "404 page not found")
        elif request.method != "GET" and (request.method, path) != ("HEAD", "/metrics"):
            self.plain(request, 405, "Method Not Allowed", "GET")
        else:
            _PAGES[path](self, request)

    def plain(self, request: Request, status: int, text: str, allow: str = "HEAD,GET,PUT,POST,DELETE") -> None:
        """A line of text; ``allow`` goes with status 405."""
        headers = {**self.cors, "X-Content-Type-Options": "nosniff"}
        if status == 405 and allow:
            headers["Allow"] = allow
        request.answer(status, text.encode() + b"\n", "text/plain; charset=utf-8", headers)

    # -- who may what ----------------------------------------------------------------------

    def operates(self, request: Request, user: str | None) -> bool:
        """Whether a request may change members, maintain the store and take its snapshot.

        etcd's users have no rights over the fleet.
        """
        return request.caller.administrator if self.fleet is not None else self.access.is_root(user)

    def manages_users(self, request: Request, user: str | None) -> bool:
        """Whether a request may manage etcd's users: administrators, and etcd's root if authentication is enabled."""
        is_root = self.access.book().enabled and self.access.is_root(user)
        return is_root or self.operates(request, user)

    def log_change(self, request: Request, user: str | None) -> None:
        """Record a request that changes members, users or the store in the audit log."""
        if self.control is None:
            return
        caller = request.caller
        name, proof = (caller.user, "user") if caller.administrator else (user or "", "etcd user")
        who = Principal(name, proof, request.client or "this machine", ADMINISTRATOR)
        self.control.offer(EtcdRequest(who, f"{request.method} {request.path[:200]}"))

    def allows(self, request: Request, user: str | None, what: str, key: bytes, end: bytes | None = None) -> bool:
        """Whether a request may read (r) or write (w) all of a range."""
        needs_token = self.needs_token(request, user)
        if not needs_token and (request.caller.administrator or self.access.allows(user, what, key, end)):
            return True
        of_unit = self.unit_tokens.grants(request.header("authorization")) or ()
        return auth.covers((*of_unit, _LOCKSMITHS) if needs_token else of_unit, what, key, end)

    def needs_token(self, request: Request, user: str | None) -> bool:
        """Whether a caller may touch keys only with the token of a unit."""
        is_open = self.fleet is None or self.fleet.open_keys
        return not (is_open or request.caller.administrator or user is not None)

    def keeps_lock(self, request: Request, key: bytes, end: bytes | None = None) -> bool:
        """Whether a range contains locksmith's record of the reboot lock, which this request may not change."""
        if self.fleet is None or self.fleet.locksmith_clients or request.caller.administrator:
            return False
        if end is None:
            return key.startswith(locks.SEMAPHORES)
        return key < prefix_end(locks.SEMAPHORES) and (not end or end > locks.SEMAPHORES)

    def decides_lock(self, key: bytes) -> bool:
        """Whether changing a key changes the reboot lock, and the version of every voter supports that."""
        if self.fleet is None or not locks.group_of(key):
            return False
        records = (item.value for _, item in self.store().range(MACHINES, prefix_end(MACHINES)))
        return not older_voters(records, HEEDS_LOCKSMITH)

    @property
    def way_in(self) -> str:
        """Tells callers who were refused what administrators can use; empty where etcd's rules apply."""
        if self.fleet is None:
            return ""
        where = f"unix://{self.fleet.sockets[0]}"
        return f"only administrators may do this: as root or the host's own user of a voter, use {where}"

    # -- what requests use -----------------------------------------------------------------

    def ask_peer(self, message: Any, then: Callable[[Any, BaseException | None], None]) -> None:
        """Ask the Raft peer; the reply arrives on the event loop."""
        self._raft.ask_back(message, then)

    def tell(self, message: Any) -> None:
        """Send a message to the Raft peer."""
        self._raft.offer(message)

    def replica(self) -> Replica:
        """The state of this host's replica: read only."""
        return self._raft.view  # type: ignore[no-any-return]

    def store(self) -> Store:
        """This host's copy of the store: read only, and possibly behind the leader's."""
        return self._raft.view.store  # type: ignore[no-any-return]

    def quarantine(self) -> str:
        """Why that copy must not be shown; empty if it may."""
        return self.replica().quarantine

    def list_elsewhere(self, work: Callable[[], Any], then: Callable[[Any], None]) -> None:
        """Run a large listing in its own thread, so that password checks do not wait for it."""
        self._run(self._lister, work, then)

    def _elsewhere(self, work: Callable[[], Any], then: Callable[[Any], None]) -> None:
        self._run(self._threads, work, then)

    def _run(self, threads: ThreadPoolExecutor, work: Callable[[], Any], then: Callable[[Any], None]) -> None:
        def done(future: asyncio.Future[Any]) -> None:
            if future.cancelled():
                return
            if future.exception() is not None:
                logger.error("work for the door failed", exc_info=future.exception())
            then(None if future.exception() else future.result())

        self._loop.run_in_executor(threads, work).add_done_callback(done)

    def headers(self, revision: int, raft: tuple[int, int] | None) -> dict[str, str]:
        """etcd v2's headers of an answer about keys."""
        out = {**self.cors, "X-Etcd-Cluster-Id": self.cluster_id, "X-Etcd-Index": str(revision)}
        if raft is not None:
            out["X-Raft-Index"], out["X-Raft-Term"] = str(raft[0]), str(raft[1])
        return out

    def v3_header(self, revision: int | None, form: Form = lean) -> dict[str, Any]:
        """etcd v3's header of an answer; ``revision``: None for the store's current one."""
        replica = self.replica()
        at = replica.store.revision if revision is None else revision
        return form(
            cluster_id=number_of(self.cluster_id),
            member_id=number_of(replica.machine),
            revision=at,
            raft_term=replica.raft.term,
        )

    def raft_position(self) -> tuple[int, int]:
        """The current raft index and term, for headers."""
        raft = self.replica().raft
        return raft.log.applied, raft.term

    def log_time_ms(self) -> int:
        """The log's time, which TTLs are measured against."""
        return self.replica().log_time_ms()

    # -- pages ---------------------------------------------------------------------------

    def _metrics(self, request: Request) -> None:
        request.answer(200, self._exporter.render(), CONTENT_TYPE)

    def _version(self, request: Request) -> None:
        request.answer(200, convert.dumps(ETCD_VERSION)[:-1], headers=CORS)

    def _health(self, request: Request) -> None:
        """Healthy when this machine can write, a quorum confirms a read, and the store is within its quota."""
        if self.fails_health(request):
            return

        def done(full: Any, error: BaseException | None) -> None:
            if error is None and not full:
                request.answer(200, b'{"health":"true"}', "text/plain; charset=utf-8", CORS)
            else:
                request.answer(503, b'{"health":"false"}', "text/plain; charset=utf-8", CORS)

        quota = self.replica().settings.quota_bytes
        self.ask_peer(Query(lambda store: store.size > quota, True, HEALTH_S_MAX), done)


_PAGES: dict[str, Callable[[Gateway, Request], None]] = {
    "/metrics": Gateway._metrics,
    "/version": Gateway._version,
    "/health": Gateway._health,
}
