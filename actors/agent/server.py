"""The agent server: serves the store to agents, which are machines without a vote.

Every voter has one.  An agent may see and change only what is its own: see ``rights.py``.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from functools import lru_cache, partial
from typing import Any

from msgspec import ValidationError, convert
from msgspec.structs import asdict, replace

from argosy_core.rules.apps.records import AppRecord
from argosy_core.rules.apps.releases.synced import for_agents
from argosy_core.rules.cluster.leases import FleetSize, is_large_fleet
from argosy_core.rules.files.records import version_in
from argosy_core.rules.records import AGENTS, REMOVED, AgentRecord
from argosy_core.store import commands
from argosy_core.store.commands import Command
from argosy_core.store.store import Store, StoreError, is_well_formed
from kernel.actor import handles
from kernel.mailbox import Promise
from metrics.sample import Sample
from transport.router import FromAgent

from ..replica.messages import (
    TIMED_OUT,
    KeepAlive,
    Query,
    Range,
    ReplicaError,
    ReplicaStatus,
    ReplicaUp,
    Status,
    TimeToLive,
)
from ..secret_keys import Decrypt, readable_piece
from ..store_client import StoreClient
from . import rights
from .errors import NotAllowed, UnknownAgent
from .messages import (
    ANSWER_BYTES_MAX,
    RANGES_MAX,
    STREAM_ADDED_MAX,
    AgentPropose,
    AgentRange,
    AgentReads,
    AgentStatus,
    AgentStream,
    CountWatches,
    VoterStatus,
    WatchCounts,
    packed,
    removal_request,
    unpacked,
)
from .own_keys import has_lease
from .read_rounds import ReadRounds
from .renewals import Renewals
from .shared_ranges import is_shared, read_ranges
from .streams import UNUSED_S, Streams
from .urgency import is_urgent_read, serves_stop
from .writes import SharedWrites, can_share, too_many_writes

#: Parts of a result that show keys as they were before, with the ids of their leases.
_PREVIOUS = frozenset({"prev", "prevs", "responses"})
#: The minimum TTL of agents' leases, in ms for each agent of the cluster, and the limit of that minimum:
#: together they then renew at most about 2,000 leases a second.
LEASE_MS_PER_AGENT = 4
LEASE_MS_LONGEST = 16_000
#: Agents whose names are kept decoded.
AGENTS_MAX = 16_384
#: Keys in one answer.
ANSWER_KEYS_MAX = 10_000
#: Seconds in the mailbox after which a request is refused in a large fleet, if it can be put off.
#: Behind a longer queue, the voter would compute only answers that nobody awaits.
_QUEUED_S_MAX = 2.0
#: Seconds after which a read that is still waiting is refused.
_READ_S = 6.0
#: In a large fleet, the seconds between two rounds of reads that can wait.  Each round costs the leader a heartbeat.
_READ_INTERVAL_S = 0.025


@lru_cache(AGENTS_MAX)
def _name_in(record: bytes) -> str:
    return AgentRecord.load(record).name


def _operation_count(command: Command) -> int:
    txn = commands.TxnView(command)
    return len(txn.success) + len(txn.failure)


def _can_be_put_off(agent: str, command: list[Any]) -> bool:
    if not is_well_formed(command) or not can_share(agent, Command(command)):
        return False
    txn = commands.TxnView(Command(command))
    return not serves_stop(txn)


class AgentServer(StoreClient):
    """Serves the store to agents, within the rights of each."""

    reported_as = "Desk"

    def __init__(self, raft_ref: Any, secret_keys: Any) -> None:
        super().__init__(raft_ref)
        self._secret_keys = secret_keys
        self._known: Any = None
        self._size: FleetSize | None = None
        self._streams = Streams(self)
        self._shared = SharedWrites(self, lambda: len(self._known.items))
        self._renewals = Renewals(self, self._lease_ms, self._renew_alone)
        self._read_rounds = ReadRounds(self, _READ_INTERVAL_S)
        self._granted: dict[str, int] = {}  # the last lease of each agent
        self.asked: dict[str, int] = {}

    def metrics(self) -> Iterator[Sample]:
        """Requests and watches of agents."""
        yield Sample("argosy_desk_streams", len(self._streams))
        yield Sample("argosy_desk_watches", self._streams.watches)
        for kind, count in self.asked.items():
            yield Sample("argosy_desk_requests", count, (kind,))

    def on_start(self) -> None:
        """Mirror the records of the agents."""
        self._known = self.mirror(AGENTS, self._publish_size, self._publish_size)
        self.every(UNUSED_S / 4, self._streams.sweep)

    def _publish_size(self, *_: object) -> None:
        size = FleetSize(is_large_fleet(len(self._known.items)))
        if size != self._size:
            self._size = size
            self.system.publish(size)

    def _refuse_overdue(self, agent: str, message: Any) -> None:
        """Refuse a request that has waited too long, unless a lease or a stop depends on it.

        The code ``overloaded`` would send the agent, with its watches, to another voter.
        """
        if isinstance(message, AgentPropose) and _can_be_put_off(agent, message.command):
            raise too_many_writes()
        is_read = isinstance(message, AgentRange) and not is_urgent_read(agent, message.key)
        if is_read or isinstance(message, AgentStatus | AgentReads):
            self._streams.keep(agent)
            raise ReplicaError(TIMED_OUT, "too many requests are waiting at this voter; try again later")

    @handles(ReplicaUp)
    def _on_replica_up(self, message: ReplicaUp) -> None:
        super()._on_replica_up(message)
        self._streams.end_all()

    @handles(CountWatches)
    def _on_count_watches(self, _: CountWatches) -> WatchCounts:
        streams = self._streams
        return WatchCounts(streams.watches, streams.ranges, streams.largest)

    @handles(FromAgent)
    def _from_agent(self, envelope: FromAgent) -> Awaitable[Any]:
        """No coroutine: the requests of an idle fleet need none."""
        agent = envelope.agent
        message = envelope.message
        if type(message) is dict:
            message = _as_reads(message) if "ranges" in message else _as_stream_request(message)
        serve = _SERVES.get(type(message))
        if serve is None:
            raise NotAllowed(f"agents may not ask for {type(message).__name__}")
        kind = _KINDS[type(message)]
        self.asked[kind] = self.asked.get(kind, 0) + 1
        queued_s = self.now() - envelope.arrived if envelope.arrived is not None else 0.0
        if queued_s > _QUEUED_S_MAX and is_large_fleet(len(self._known.items)):
            self._refuse_overdue(agent, message)
        if AGENTS + agent.encode() in self._known.items:
            return serve(self, agent, message)
        return self._from_newcomer(agent, message)

    async def _from_newcomer(self, agent: str, message: Any) -> Any:
        """It may have joined a moment ago."""
        _, found = await self.ask(self.raft_ref, Range(AGENTS + agent.encode(), linearizable=True), 6.0)
        if not found and message == removal_request(agent):
            return await self._on_removal_request(message)
        if not found:
            raise UnknownAgent(f"machine {agent} is not an agent of this cluster")
        return await _SERVES[type(message)](self, agent, message)

    @handles(AgentRange)
    async def _on_removal_request(self, message: AgentRange) -> list[Any]:
        """Show a machine the record of its removal.  A former voter's request has no envelope."""
        if not message.key.startswith(REMOVED):
            raise NotAllowed("a voter may ask only for the record of its removal")
        revision, found = await self.ask(self.raft_ref, Range(message.key, linearizable=True), 6.0)
        return [revision, [packed("", key, item) for key, item in found], False]

    async def _propose(self, agent: str, message: AgentPropose) -> dict[str, Any]:
        asked = rights.check_command(agent, self._name_of(agent), message.command)
        name = commands.name_of(asked)
        if name == commands.LEASE_GRANT:
            grant = commands.LeaseGrantView(asked)
            asked = commands.lease_grant(grant.lease, max(grant.ttl_ms, self._lease_ms()))
        timeout = min(max(message.timeout_ms, 100), 30_000) / 1000
        granted = self._granted.get(agent, 0)
        if can_share(agent, asked):
            shared = await self._shared.commit(agent, asked, granted)
            if shared is not None:
                return shared
        rule = partial(rights.permitted, agent=agent, command=asked, granted=granted)
        command = await self._evaluate(rule)
        if name == commands.TXN and _operation_count(command) < _operation_count(asked):
            # Steps were left out, which the agent is not told: this replica may lack the placement that allows them.
            command = await self.ask(self.raft_ref, Query(rule, linearizable=True), 6.0)
        result = await self.change(command, timeout)
        if name == commands.LEASE_GRANT:
            self._granted[agent] = commands.LeaseGrantView(command).lease
        return {key: value for key, value in result.items() if key not in _PREVIOUS}

    def _lease_ms(self) -> int:
        """How long a lease lasts at least: the more agents there are, the less often each renews its own."""
        return min(len(self._known.items) * LEASE_MS_PER_AGENT, LEASE_MS_LONGEST)

    def _name_of(self, agent: str) -> str:
        item = self._known.items.get(AGENTS + agent.encode())
        return _name_in(item.value) if item is not None else ""

    async def _evaluate(self, rule: Callable[[Store], Any]) -> Any:
        """Evaluate a rule on this replica; if it refuses, evaluate it again with a linearizable read."""
        try:
            return await self.ask(self.raft_ref, Query(rule), 6.0)
        except NotAllowed, StoreError:
            return await self.ask(self.raft_ref, Query(rule, linearizable=True), 6.0)

    async def _range(self, agent: str, message: AgentRange) -> list[Any]:
        rights.check_range(agent, message.key, message.end)
        secret = rights.secret_named(message.key)
        file = version_in(message.key)
        application = rights.application_named(message.key)

        def read(store: Store) -> list[Any]:
            if secret and not rights.uses_secret(store, agent, secret):
                raise NotAllowed(f"no unit on machine {agent} uses the secret {secret}")
            if file and not rights.uses_file(store, agent, file):
                raise NotAllowed(f"no unit on machine {agent} has the file {file}")
            if application and not rights.has_files_of(store, agent, application):
                raise NotAllowed(f"no unit on machine {agent} has files of {application}")
            revision = message.revision or store.revision
            items: list[Any] = []
            size = 0
            for key, item in store.range(message.key, message.end, message.revision, ANSWER_KEYS_MAX + 1):
                size += len(key) + len(item.value)
                if items and (size > ANSWER_BYTES_MAX or len(items) == ANSWER_KEYS_MAX):
                    return [revision, items, True]
                shown = replace(item, value=for_agents(AppRecord.load(item.value)).dump()) if application else item
                items.append(packed(agent, key, shown))
            return [revision, items, False]

        revision, items, more = await self._query(read, is_urgent_read(agent, message.key))
        if secret and items:  # an agent has no keys: it gets the value
            key, item = unpacked(items[0])
            assert item is not None
            values = await self.ask(self._secret_keys, Decrypt({secret: item.value}), 8.0)
            items = [packed(agent, key, replace(item, value=values[secret]))]
        elif file and items:
            key, item = unpacked(items[0])
            assert item is not None
            items = [packed(agent, key, replace(item, value=await readable_piece(self, key, item.value)))]
        return [revision, items, more]

    def _reads(self, agent: str, message: AgentReads) -> Awaitable[Any]:
        for key, end in message.ranges:
            rights.check_range(agent, key, end)
            if not is_shared(key):
                raise NotAllowed(f"{key.decode('utf-8', 'replace')} must be read by a request of its own")
        return self._query(partial(read_ranges, message.ranges))

    async def _query(self, read: Callable[[Store], Any], is_urgent: bool = False) -> Any:
        """Make a linearizable read, unless the agent has given up by the time that it is due."""
        deadline = self.now() + _READ_S

        def read_in_time(store: Store) -> Any:
            if self.now() > deadline:
                raise ReplicaError(TIMED_OUT, "the read has waited too long at this voter")
            return read(store)

        if not is_urgent and is_large_fleet(len(self._known.items)):
            await self._read_rounds.join()
        return await self.ask(self.raft_ref, Query(read_in_time, linearizable=True), _READ_S)

    def _keep_alive(self, agent: str, message: KeepAlive) -> Awaitable[Any]:
        if len(message.leases) == 1 and type(lease := message.leases[0]) is int:
            return self._renewals.renew(agent, lease, self._granted.get(agent, 0))
        return self._of_leases(agent, message.leases, message)

    async def _renew_alone(self, agent: str, lease: int) -> Any:
        return await self._of_leases(agent, [lease], KeepAlive([lease]))

    async def _time_to_live(self, agent: str, message: TimeToLive) -> Any:
        return await self._of_leases(agent, [message.lease], message)

    async def _of_leases(self, agent: str, leases: list[int], message: KeepAlive | TimeToLive) -> Any:
        """Forward a request about leases that are the agent's own, or have expired."""
        granted = self._granted.get(agent, 0)

        def check(store: Store) -> None:
            if any(i in store.leases and not has_lease(store, agent, i, granted) for i in leases):
                raise NotAllowed(f"machine {agent} may ask only about its own lease")

        await self._evaluate(check)
        return await self.ask(self.raft_ref, message, 3.0)

    async def _status(self, agent: str, _: AgentStatus) -> VoterStatus:
        status: ReplicaStatus = await self.ask(self.raft_ref, Status(), 3.0)
        is_large = is_large_fleet(len(self._known.items))
        self._streams.keep(agent)
        return VoterStatus(
            **asdict(status),
            is_large=is_large,
            stream=self._streams.progress(agent),
            watch_room=self._streams.room(),
            takes_batches=True,
            agents=len(self._streams),
        )

    def _stream(self, agent: str, message: AgentStream) -> Promise:
        return self._streams.ask(agent, message)


def _as_reads(fields: dict[Any, Any]) -> AgentReads:
    try:
        request = convert(fields, AgentReads, builtin_types=(bytes,))
    except ValidationError as error:
        raise NotAllowed(f"not a request for ranges: {error}") from None
    if len(request.ranges) > RANGES_MAX:
        raise NotAllowed(f"a request may read at most {RANGES_MAX} ranges")
    return request


def _as_stream_request(fields: dict[Any, Any]) -> AgentStream:
    try:
        request = convert(fields, AgentStream, builtin_types=(bytes,))
    except ValidationError as error:
        raise NotAllowed(f"not a request of a stream: {error}") from None
    if len(request.added) > STREAM_ADDED_MAX:
        raise NotAllowed(f"a request of a stream may add at most {STREAM_ADDED_MAX} watches")
    return request


_SERVES: dict[type, Callable[[AgentServer, str, Any], Awaitable[Any]]] = {
    AgentPropose: AgentServer._propose,
    AgentRange: AgentServer._range,
    AgentReads: AgentServer._reads,
    AgentStream: AgentServer._stream,
    AgentStatus: AgentServer._status,
    KeepAlive: AgentServer._keep_alive,
    TimeToLive: AgentServer._time_to_live,
}
#: The label ``kind`` of each request in ``argosy_desk_requests``.
_KINDS: dict[type, str] = {
    AgentPropose: "AgentPropose",
    AgentRange: "AgentRange",
    AgentReads: "AgentReads",
    AgentStream: "AgentStream",
    AgentStatus: "AgentStatus",
    KeepAlive: "KeepAlive",
    TimeToLive: "TimeToLive",
}
