"""The invariants that must hold at every step of a run, whatever fails, checked on all peers.

The checker keeps a reference log (every entry that any peer ever considered committed) and applies it to its own
store, so each peer is compared with the correct state, not with another peer. It draws no random numbers and
changes nothing, so it does not affect a run.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from actors.replica.messages import ReplicaUp, Watch, Watched
from argosy_core.store import snapshot, wal
from argosy_core.store.codec import decode, decode_own
from argosy_core.store.locks import LOCKS_PREFIX
from argosy_core.store.protocol import EXTERNAL
from argosy_core.store.raft import Config, HardState, Kind, Message, Raft, Role
from argosy_core.store.raftlog import Entry, EntryKind
from argosy_core.store.store import Event, Store, StoreError
from argosy_core.store.wal import DamagedLogError
from kernel.sim import SimDisk

from .linearizability import Operation

if TYPE_CHECKING:
    from .clients import Call
    from .cluster import SimCluster

#: The sampling intervals at which acknowledged appends and commits are verified on the disks.
ACKS_SAMPLED = 4
COMMITS_SAMPLED = 8
#: Bytes of log time before the command of an entry.
_STAMP_BYTES = 8


class Violation(AssertionError):
    """An invariant does not hold."""


# -- what a crash at this moment would leave ----------------------------------------------------


@dataclass(frozen=True, slots=True)
class DurableLog:
    """What a peer would start from after the worst power cut."""

    hard_state: HardState
    base: int
    base_term: int
    entries: list[Entry]

    def term(self, index: int) -> int:
        """Term of the entry at ``index``; 0 when it is not there."""
        if index == self.base:
            return self.base_term
        at = index - self.base - 1
        return self.entries[at][0] if 0 <= at < len(self.entries) else 0

    def holds(self, index: int, term: int) -> bool:
        """Whether entry ``index`` of that term would be there, itself or in a snapshot."""
        return index <= self.base or self.term(index) == term


def durable_files(disk: SimDisk) -> dict[str, bytes]:
    """The files as of the last sync: all later changes are lost, including those of names."""
    files = dict(disk._files)
    for _, name, before in reversed(disk._directory):
        if before is None:
            files.pop(name, None)
        else:
            files[name] = before
    return {name: bytes(file.durable) for name, file in files.items()}


def durable_log(files: dict[str, bytes]) -> DurableLog:
    """Read the files as a starting peer would, without decoding a snapshot's state."""
    base = base_term = 0
    snapshots = sorted(i for name in files if (i := snapshot.file_index(name)) is not None)
    if snapshots:
        name = snapshot.file_name(snapshots[-1])
        base, base_term, _ = snapshot.head(name, files[name])
    segments = sorted(s for name in files if (s := wal.segment_sequence(name)) is not None)
    found = wal.recover([(n := wal.segment_name(s), s, files[n]) for s in segments])
    if found is None:
        return DurableLog(HardState(0, ""), base, base_term, [])
    first, entries = found.first_index, found.entries
    if first > base + 1:
        raise DamagedLogError("the log", 0, f"it starts at {first}, the snapshot ends at {base}")
    if base >= first + len(entries) or (base >= first and entries[base - first][0] != base_term):
        entries = []
    else:
        entries = entries[base - first + 1 :]
    return DurableLog(found.hard_state, base, base_term, entries)


# -- the reference log ------------------------------------------------------------------------------


class ReferenceLog:
    """Every committed entry, in order, and the store that results from them."""

    def __init__(self, config: Config, clock: Callable[[], float], tick: Callable[[], int]) -> None:
        self.config = config
        self.configs = [(0, config)]
        self._clock = clock
        self._tick = tick
        self.entries: list[Entry] = []
        self.commit_terms: list[int] = []  # in which each entry was first seen committed
        self.store = Store()
        self.events: list[Event] = []  # from revision 2 on
        self.hashes = [self.store.hash]  # of the store, by index
        self.revisions = [self.store.revision]
        self.terms_of_values: dict[bytes, int] = {}
        self.texts: set[str] = set()  # reasons of lock commands, which are unique
        self.granted: dict[int, tuple[float, int]] = {}  # lease -> (when, ttl in ms)
        self.revoked: dict[int, int] = {}  # lease -> event
        self.revoked_at: dict[int, float] = {}
        self._done: set[tuple[str, int]] = set()

    @property
    def last(self) -> int:
        """Index of the newest entry."""
        return len(self.entries)

    def append(self, entry: Entry, seen_in: int) -> None:
        """The next entry is committed; a peer in term ``seen_in`` was the first to know."""
        self.entries.append(entry)
        self.commit_terms.append(seen_in)
        term, kind, data = entry
        if kind == EntryKind.COMMAND:
            command = decode_own(data[_STAMP_BYTES:])
            asked = (command[0], command[1])
            if asked in self._done:
                raise Violation(f"entry {self.last} does {command[2:]} a second time")
            self._done.add(asked)
            self._note(term, command[2:])
            _, events = self.store.apply(int.from_bytes(data[:_STAMP_BYTES], "little"), command[2:])
            self.events += events
            for event in events:
                self._check_locks(event)
        elif kind == EntryKind.CONFIG:
            self.config = Config.load(decode(data))
            self.configs.append((len(self.entries), self.config))
        self.hashes.append(self.store.hash)
        self.revisions.append(self.store.revision)

    def _note(self, term: int, command: list[Any]) -> None:
        verb = command[0]
        if verb == "put":
            self.terms_of_values[command[2]] = term
        elif verb == "txn":
            for step in command[2]:
                if step[0] == "put":
                    self.terms_of_values[step[2]] = term
        elif verb == "lock" and "reason" in command[3]:
            self.texts.add(command[3]["reason"])
        elif verb == "lease_grant" and command[1] not in self.store.leases:
            self.granted[command[1]] = (self._clock(), command[2])
        elif verb == "lease_revoke":
            for lease in command[1]:
                if lease in self.store.leases:
                    self.revoked[lease] = self._tick()
                    self.revoked_at[lease] = self._clock()

    def _check_locks(self, event: Event) -> None:
        """No group ever has more holders than it allows."""
        for change in event.changes:
            key, item = change.key, change.item
            if key.startswith(LOCKS_PREFIX) and item is not None:
                state = json.loads(item.value)
                if len(state["holders"]) > state["max"]:
                    raise Violation(f"revision {event.revision}: too many hold the lock: {state}")
                tokens = [holder["token"] for holder in state["holders"].values()]
                if any(token > event.revision for token in tokens):
                    raise Violation(f"revision {event.revision}: a token of the future: {state}")


# -- watching the peers -----------------------------------------------------------------------------


class _View:
    """The last observed state of one incarnation of a peer."""

    __slots__ = ("applied", "commit", "machine", "mark", "raft", "revision")

    def __init__(self, machine: str) -> None:
        self.machine = machine
        self.raft: Raft | None = None
        self.mark: Any = None
        self.commit = 0
        self.applied = 0
        self.revision = 0


class InvariantChecker:
    """Checks every invariant that can be checked while the run goes on."""

    def __init__(self, cluster: SimCluster, white_box: bool = True) -> None:
        self._cluster = cluster
        self._white_box = white_box
        self._views = [_View(name) for name in cluster.names]
        self.reference = ReferenceLog(cluster.config, lambda: cluster.world.now, cluster.history.tick)
        self.leaders: dict[int, tuple[str, int]] = {}  # term -> (machine, incarnation)
        self._votes: dict[tuple[str, int], str] = {}
        self._terms_spoken: dict[str, int] = dict.fromkeys(cluster.names, 0)
        self._accusation: str | None = None
        self._acks = 0
        self._unsampled = 0
        self._kept: dict[int, tuple[float, int]] = {}
        self.given_back: set[int] = set()  # leases that their owners ended themselves
        self.watched: list[tuple[str, Event]] = []
        self.checked = dict.fromkeys(("steps", "votes", "acks", "commits", "installed", "watched"), 0)

    def removed(self, name: str, index: int) -> None:
        """Check that a machine which exits as removed at an index really was removed there."""
        configs = self.reference.configs
        decided = index <= len(self.reference.entries)
        if not decided or name in next(c for at, c in reversed(configs) if at <= index).everyone:
            self.record_violation(f"{name} was told that it is no member as of {index}, which is not so")

    def record_violation(self, what: str) -> None:
        """Record a violation where an exception would be swallowed; it is raised at the next step."""
        if self._accusation is None:
            self._accusation = what

    # -- every step -------------------------------------------------------------------------

    def check_step(self) -> None:
        """Called after every step; examines only what changed."""
        if self._accusation is not None:
            raise Violation(self._accusation)
        self.checked["steps"] += 1
        cluster = self._cluster
        for view in self._views:
            peer = cluster.peer(view.machine)
            if peer is None:
                continue
            raft = peer.raft
            log = raft.log
            if raft is not view.raft:
                self._new_incarnation(view, raft)
            mark = (raft.term, raft.role, log.commit, log.applied, log.snapshot_index)
            if mark != view.mark:
                view.mark = mark
                self._changed(view, raft, peer.store)
        if self.watched:
            self._check_watched()

    def _check_watched(self) -> None:
        """The events of a watch must match the reference log at their revision."""
        watched, self.watched = self.watched, []
        for machine, event in watched:
            at = event.revision - 2
            events = self.reference.events
            if at >= len(events) or events[at] != event:
                raise Violation(f"the watch on {machine} shows {event}, which did not happen")
        self.checked["watched"] += len(watched)

    def _new_incarnation(self, view: _View, raft: Raft) -> None:
        view.raft = raft
        view.mark = None
        view.commit = view.applied = raft.log.snapshot_index
        view.revision = 0
        self._cluster.world.note(
            f"{view.machine} opens in term {raft.term} with snapshot {raft.log.snapshot_index}, "
            f"log to {raft.log.last_index}"
        )
        if self._white_box and raft.term < self._terms_spoken[view.machine]:
            raise Violation(
                f"{view.machine} promised something in term {self._terms_spoken[view.machine]} "
                f"and starts again in term {raft.term}"
            )

    def _changed(self, view: _View, raft: Raft, store: Store) -> None:
        log = raft.log
        name = view.machine
        if raft.role is Role.LEADER:
            self._check_leader(name, raft)
        if log.commit < view.commit:
            raise Violation(f"{name}: commit goes back from {view.commit} to {log.commit}")
        if log.applied < view.applied:
            raise Violation(f"{name}: applied goes back from {view.applied} to {log.applied}")
        if self._white_box and log.applied > log.commit:
            raise Violation(f"{name}: applied {log.applied} is beyond commit {log.commit}")
        if log.commit > view.commit:
            self._check_commit(view, raft)
        if log.applied != view.applied or not view.revision:
            self._check_state(name, log.applied, store, view.revision)
        view.commit, view.applied, view.revision = log.commit, log.applied, store.revision

    def _check_leader(self, name: str, raft: Raft) -> None:
        me = (name, self._cluster.world.machines[name].life)
        before = self.leaders.get(raft.term)
        if before == me:
            return
        if before is not None:
            raise Violation(f"term {raft.term} has two leaders: {before} and {me}")
        self.leaders[raft.term] = me
        self._cluster.world.note(f"{name} leads in term {raft.term}")
        if not self._white_box:
            return
        log, reference = raft.log, self.reference
        for index in range(max(log.snapshot_index, 1), reference.last + 1):
            if reference.commit_terms[index - 1] >= raft.term:
                break  # the late winner of a past term need not know later entries
            if log.term(index) != reference.entries[index - 1][0]:
                raise Violation(f"{name} leads in term {raft.term} without the committed entry {index}")

    def _check_commit(self, view: _View, raft: Raft) -> None:
        """Committed entries never change and are the same everywhere; new ones are recorded."""
        log, reference, name = raft.log, self.reference, view.machine
        if log.snapshot_index > view.commit:
            self.checked["installed"] += 1
            known = log.snapshot_index <= reference.last
            if not known or reference.entries[log.snapshot_index - 1][0] != log.snapshot_term:
                raise Violation(f"{name} has a snapshot of {log.snapshot_index}, not committed so")
        low = max(view.commit, log.snapshot_index) + 1
        fresh = False
        for index, entry in log.slice_bounded(low, log.commit + 1, 1 << 62):
            if index <= reference.last:
                if reference.entries[index - 1] != entry:
                    raise Violation(
                        f"entry {index} is committed on {name} as {entry}, elsewhere as {reference.entries[index - 1]}"
                    )
            elif index == reference.last + 1:
                reference.append(entry, raft.term)
                fresh = True
            else:
                raise Violation(f"{name} commits {index}, nobody has committed {index - 1}")
        if fresh and self._white_box:
            self._unsampled += 1
            if self._unsampled >= COMMITS_SAMPLED:
                self._unsampled = 0
                self._check_majority(name, raft, reference.last)

    def _check_majority(self, name: str, raft: Raft, index: int) -> None:
        """An entry that a peer considers committed is on the disks of a majority, even after a power cut."""
        self.checked["commits"] += 1
        term = self.reference.entries[index - 1][0]
        holders = [
            other
            for other in self._cluster.names
            if (log := self._durable(other)) is not None and log.holds(index, term)
        ]
        if self._cluster.etcd is not None and self._cluster.etcd.holds(index, term):
            holders.append(EXTERNAL)
        if not raft.config.has_quorum(holders):
            raise Violation(f"{name} commits {index}, but it is only on the disks of {holders}")

    def _check_state(self, name: str, applied: int, store: Store, revision: int) -> None:
        """At an equal index the state is equal, on every peer and in the reference store."""
        reference = self.reference
        if applied > reference.last:
            if self._white_box:
                raise Violation(f"{name} applied {applied}, committed is {reference.last}")
            return
        expected = (reference.revisions[applied], reference.hashes[applied])
        if (store.revision, store.hash) != expected:
            raise Violation(
                f"{name} at index {applied}: revision and hash are "
                f"{(store.revision, store.hash)}, they must be {expected}"
            )
        if store.revision < revision:
            raise Violation(f"{name}: revision goes back from {revision} to {store.revision}")

    # -- promises that leave a machine --------------------------------------------------------------

    def on_send(self, name: str, target: str, message: Message) -> None:
        """Called for every Raft message that leaves ``name``; what it promises must be on disk."""
        if message.reject or target == name:
            return
        if message.kind == Kind.VOTE_REPLY:
            self._check_vote(name, message.term, target)
        elif message.kind == Kind.VOTE:
            self._check_vote(name, message.term, name)
        elif message.kind == Kind.APPEND_REPLY:
            self._acks += 1
            if self._acks % ACKS_SAMPLED == 0:
                self._check_ack(name, message)

    def _check_vote(self, name: str, term: int, candidate: str) -> None:
        self._terms_spoken[name] = max(self._terms_spoken[name], term)
        first = self._votes.setdefault((name, term), candidate)
        if first != candidate:
            self.record_violation(f"{name} votes in term {term} for {first} and for {candidate}")
        if not self._white_box:
            return
        self.checked["votes"] += 1
        durable = self._durable(name)
        if durable is None:
            return
        state = durable.hard_state
        if state.term < term or (state.term == term and state.vote != candidate):
            self.record_violation(
                f"{name} speaks of its vote for {candidate} in term {term}, but on its disk is {tuple(state)}"
            )

    def _check_ack(self, name: str, message: Message) -> None:
        if not self._white_box:
            return
        peer = self._cluster.peer(name)
        if peer is None or peer.raft.term != message.term:
            return  # a newer leader may have replaced what this acknowledges; nobody takes it
        self.checked["acks"] += 1
        index, log = message.index, peer.raft.log
        if log.snapshot_index <= index <= log.last_index:
            term = log.term(index)
        elif index <= self.reference.last:
            term = self.reference.entries[index - 1][0] if index else 0
        else:
            self.record_violation(f"{name} acknowledges entry {index}, which it does not have")
            return
        durable = self._durable(name)
        if durable is None:
            return
        if not durable.holds(index, term):
            self.record_violation(
                f"{name} acknowledges entry {index} of term {term} to {message.to}, but on its "
                f"disk are a snapshot of {durable.base} and {len(durable.entries)} entries"
            )
        elif durable.hard_state.term < message.term:
            self.record_violation(
                f"{name} acknowledges in term {message.term}, but on its disk is {tuple(durable.hard_state)}"
            )

    def _durable(self, name: str) -> DurableLog | None:
        try:
            return durable_log(durable_files(self._cluster.world.machines[name].disk))
        except DamagedLogError as error:
            self.record_violation(f"a power cut now would leave {name} with a log it cannot read: {error}")
            return None

    # -- leases -------------------------------------------------------------------------------------

    def lease_kept(self, call: Call, ttl_ms: int) -> None:
        """Record that a client's lease lasts at least ``ttl_ms`` from its call on."""
        if ttl_ms:
            promise = (call.called_s, ttl_ms)
            self._kept[call.arguments[0]] = max(self._kept.get(call.arguments[0], promise), promise)

    def check_leases(self) -> None:
        """No lease ended early, unless its owner revoked it."""
        rate = 1.0 + self._cluster.options.faults.clock_rate_spread
        for lease, ended in self.reference.revoked_at.items():
            if lease in self.given_back:
                continue
            for since, ttl_ms in (self.reference.granted[lease], self._kept.get(lease, (0.0, 0))):
                if ended < since + ttl_ms / 1000 / rate - 0.001:
                    raise Violation(
                        f"lease {lease} of {ttl_ms} ms was promised at {since:.4f} and ended at {ended:.4f}"
                    )


# -- watches ----------------------------------------------------------------------------------------


class Watcher:
    """Follows all keys through one machine, over restarts; must see every revision once."""

    def __init__(self, cluster: SimCluster, machine: str) -> None:
        self._cluster = cluster
        self.path = f"watcher-{machine}"
        self.machine = machine
        self.last = 0  # newest revision seen; 0 before the first
        self._asked = 0

    def offer(self, message: ReplicaUp) -> bool:
        """The peer has started or replaced its state, so watches end and must be created again."""
        ref = self._cluster.peer_ref(self.machine)
        assert ref is not None
        self._asked += 1
        start = self.last + 1 if self.last else 0
        number = self._asked
        watch = Watch(b"", b"", start, _Subscription(self, number))
        ref.ask(watch, block=False).on_done(lambda future: self._answered(number, future))
        return True

    def _answered(self, number: int, future: Any) -> None:
        if future.error is not None:
            self._cluster.checker.record_violation(f"the watch on {self.machine} ends: {future.error!r}")
        elif number == self._asked and not self.last:
            self.last = future.value.revision

    def take(self, number: int, events: list[Event]) -> None:
        """Events of a watch, in the peer's turn; those of an older watch may still come."""
        if number != self._asked:
            return
        checker = self._cluster.checker
        for event in events:
            if self.last and event.revision != self.last + 1:
                checker.record_violation(
                    f"the watch on {self.machine} shows revision {event.revision} after {self.last}"
                )
            self.last = event.revision
            checker.watched.append((self.machine, event))


class _Subscription:
    """One watch of a watcher."""

    def __init__(self, watcher: Watcher, number: int) -> None:
        self._watcher = watcher
        self._number = number

    def offer(self, message: Watched) -> bool:
        self._watcher.take(self._number, message.events)
        return True


# -- at the end ---------------------------------------------------------------------------------------


def check_answers(calls: list[Call], reference: ReferenceLog) -> None:
    """Every answer matches the reference store at the revision that the answer names.

    No acknowledged write is lost, and no read returns a value that never existed.
    """
    store = reference.store
    events = {event.revision: event for event in store.events}
    for call in calls:
        if not call.revision:
            continue
        if call.revision > store.revision:
            raise Violation(f"{call} was answered with revision {call.revision}, beyond the last")
        if call.kind == "get":
            _check_read(call, store, call.output)
        elif call.kind == "put":
            _check_change(call, events, call.arguments[0])
        elif call.kind == "cas" and call.output[0]:
            _check_change(call, events, call.arguments[1])
        elif call.kind == "cas":
            _check_read(call, store, call.output[1])
        elif call.kind == "delete" and call.output is None:
            _check_read(call, store, None)
        elif call.kind == "delete":
            _check_change(call, events, None)


def _check_read(call: Call, store: Store, shown: Any) -> None:
    try:
        found = store.range(call.key, None, call.revision)
    except StoreError as error:
        raise Violation(f"{call}: {error}") from None
    value = found[0][1].value if found else None
    if value != shown:
        raise Violation(f"{call} shows {shown!r} at revision {call.revision}; it held {value!r}")


def _check_change(call: Call, events: dict[int, Event], value: bytes | None) -> None:
    event = events.get(call.revision)
    made = [
        (change.key, change.item.value if change.item is not None else None)
        for change in (event.changes if event is not None else ())
    ]
    if (call.key, value) not in made:
        raise Violation(f"{call} was acknowledged as revision {call.revision}, which did {made}")


def check_never(calls: list[Call], reference: ReferenceLog) -> None:
    """A write that failed with the guarantee that it never happens is not in the log."""
    for call in calls:
        if call.outcome != "never" or call.command is None:
            continue
        wrote = {"put": 0, "cas": 1}.get(call.kind)
        if wrote is not None and call.arguments[wrote] in reference.terms_of_values:
            raise Violation(f"{call} failed with {call.error!r}, but it is in the log")
        if call.kind == "acquire" and call.command[3]["reason"] in reference.texts:
            raise Violation(f"{call} failed with {call.error!r}, but it is in the log")
        if call.kind == "lease_grant" and call.arguments[0] in reference.granted:
            raise Violation(f"{call} failed with {call.error!r}, but it is in the log")


def check_fences(calls: list[Call], reference: ReferenceLog) -> None:
    """A write bound to a term is in the log with this term, or not at all."""
    for call in calls:
        if call.term:
            term = reference.terms_of_values.get(call.arguments[0], call.term)
            if term != call.term:
                raise Violation(f"{call} is in the log with term {term}")


def check_revisions(calls: list[Call]) -> None:
    """Over all keys: an answer never names an older revision than one that came before its call.

    A write that changed something names a newer one.
    """
    timed = [c for c in calls if c.revision and c.linearizable]
    returns = sorted(timed, key=lambda c: c.returned)
    position = 0
    newest: Call | None = None
    for call in sorted(timed, key=lambda c: c.called):
        while position < len(returns) and returns[position].returned < call.called:
            if newest is None or returns[position].revision > newest.revision:
                newest = returns[position]
            position += 1
        if newest is None:
            continue
        changed = call.kind == "put" or (call.kind == "cas" and call.output[0])
        if call.revision < newest.revision + changed:
            raise Violation(
                f"{call} was answered with revision {call.revision}, "
                f"after {newest} had been answered with {newest.revision}"
            )


def check_holders(calls: list[Call]) -> None:
    """In the clients' view, no more of them certainly hold a lock at once than it allows.

    A client certainly holds it from the answer that grants it to the first call that releases this token.
    """
    marks: dict[str, list[tuple[float, int, str]]] = {}
    since: dict[tuple[str, str, int], float] = {}
    until: dict[tuple[str, str, int], float] = {}
    widened = min((c.called for c in calls if c.kind == "lock_max"), default=float("inf"))
    for call in calls:
        if call.kind == "acquire" and call.outcome == "done" and call.answer["granted"]:
            held = (call.arguments[0], call.client, call.answer["token"])
            since[held] = min(since.get(held, float("inf")), call.returned)
        elif call.kind == "release":
            held = (call.arguments[0], call.client, call.arguments[1])
            until[held] = min(until.get(held, float("inf")), call.called)
    for held, start in since.items():
        end = until.get(held, float("inf"))
        if start < end:
            marks.setdefault(held[0], []).append((start, 1, held[1]))
            marks[held[0]].append((end, -1, held[1]))
    for group, changes in sorted(marks.items()):
        holding: list[str] = []
        for at, change, client in sorted(changes):
            if change < 0:
                holding.remove(client)
                continue
            holding.append(client)
            if len(holding) > (2 if group == "pair" and at > widened else 1):
                raise Violation(f"{sorted(holding)} hold the lock {group} at event {at:g}")


def lease_ends(calls: list[Call], reference: ReferenceLog) -> Iterator[Operation]:
    """The ends of leases as operations of the register: each deletes the values attached to it."""
    for lease, event in sorted(reference.revoked.items()):
        writes = [c for c in calls if c.kind == "put" and c.arguments[1:] == (lease,)]
        for key in sorted({c.key for c in writes}):
            doomed = frozenset(c.arguments[0] for c in writes if c.key == key)
            begun = min(c.called for c in writes if c.key == key)
            if begun < event:
                yield Operation(f"lease {lease}", key, "fall", (doomed,), begun, event)
