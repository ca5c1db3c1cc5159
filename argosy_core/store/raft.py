"""This is Raft as a pure state machine. It takes messages and ticks, and returns its requests in a :class:`Ready`.

It implements elections, log replication, commitment, linearizable read points and
membership, as in Ongaro's dissertation (chapters 3, 4, 6, 9) with PreVote (9.6) and
CheckQuorum.  It does no I/O and reads no clock: the actor around it carries out each ``Ready``
in this order:

1. send ``messages`` at once;
2. write ``hard_state`` and ``entries`` and sync them, in the order of the Readies;
3. when that sync is done, send ``after_sync`` (those to this peer itself go to :meth:`Raft.step`);
4. apply ``committed``, in order.

Everything that promises durability (a vote, an acknowledged append, the leader's own
acknowledgement) is in ``after_sync``, so a leader can send entries before its own disk has them.

Appends are pipelined, and ReadIndex requests are batched. It also has leadership transfer, learners and joint
consensus.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Final

from .codec import decode, encode
from .messages import Kind, Message
from .progress import Progress
from .protocol import Config, HardState, NotLeaderError, ProposalDroppedError, Ready, Role, Settings, supersedes
from .raftlog import Entry, EntryKind, RaftLog

__all__ = [
    "Config",
    "HardState",
    "Kind",
    "Message",
    "NotLeaderError",
    "Progress",
    "ProposalDroppedError",
    "Raft",
    "Ready",
    "Role",
    "Settings",
    "supersedes",
]


#: ``Message.context`` of an append that is answered only if the logs differ.
QUIET: Final = 1
#: ``Message.context`` of an acknowledgement by a follower that has served no client for ``IDLE_TICKS``.
IDLE: Final = 1
IDLE_TICKS: Final = 20
#: Terms without a leader that have the usual election timeout, and how often later ones double it.  An election takes
#: two writes in a row, so slow disks need more time; a single split vote must not delay the next attempt.
_PROMPT_TERMS: Final = 2
_DOUBLINGS_MAX: Final = 3
#: After so many replies to heartbeats, a log that ends before what was acknowledged is not explained by late messages.
_SHORT_REPLIES_MAX: Final = 20


class Raft:
    """This is the state of one peer. ``draw(n)`` returns a random number in [0, n) for election timeouts."""

    def __init__(
        self,
        peer: str,
        config: Config,
        log: RaftLog,
        hard_state: HardState,
        draw: Callable[[int], int],
        settings: Settings | None = None,
    ) -> None:
        self.id = peer
        self.log = log
        #: (index, configuration) of the snapshot and of every configuration entry in the log
        self._configs: list[tuple[int, Config]] = [(log.snapshot_index, config)]
        self.config = config
        self.term, self.vote = hard_state
        self.settings = settings or Settings()
        self.settings.validate()
        self.election_ticks = self.settings.election_ticks
        self._draw = draw
        self.role = Role.FOLLOWER
        self.leader = ""
        self.progress: dict[str, Progress] = {}
        self._votes: dict[str, bool] = {}
        self._elapsed = 0
        self._heartbeat_elapsed = 0
        self._timeout = 0
        self._leaderless_terms = 0  # since this peer last knew a leader
        self._urgent_ticks = 0  # left of an election that a lost link has caused
        self._saved = hard_state
        self._messages: list[Message] = []
        self._after_sync: list[Message] = []
        self._snapshots: list[str] = []
        self._applied_handed = log.applied
        self._config_index = 0  # an unapplied configuration entry, at most one
        self._transfer_to = ""
        self._uncommitted_bytes = 0
        # reads: one quorum round in flight serves all that wait
        self._read_round = 0
        self._read_round_index = 0
        self._read_acks: set[str] = set()
        self._reads_in_round: list[int] = []
        self._read_quick: frozenset[str] = frozenset()  # peers that confirmed the last round
        self._read_asked: frozenset[str] = frozenset()  # the only peers that were asked in this round; empty: all were
        self._reads_waiting: list[int] = []
        self._reads_done: list[tuple[int, int]] = []
        self.is_batching = False  # see begin_batch
        self._batch_commit = 0  # the commit index when the batch began
        self._write_quick: list[str] = []  # followers that the last commit needed
        self._idle_ticks = 0
        self.elections = 0
        #: set by the actor while its disk stalls
        self.lagging = False
        self._reset(self.term)
        self._find_configs(log.snapshot_index + 1)

    # -- interface --------------------------------------------------------------------

    def tick(self) -> None:
        """Advance the time by one tick."""
        self._idle_ticks += 1
        self._elapsed += 1
        if self.role is Role.LEADER:
            self._tick_leader()
        elif self._elapsed >= self._timeout and self.config.may_lead(self.id):
            self._campaign(pre=True)
        elif self._elapsed >= self._timeout:  # it cannot replace the leader, but must not rely on it any longer
            self.leader = ""
        elif self._urgent_ticks and self.role is Role.PRE_CANDIDATE:  # the others may have lost their links only now
            self._messages.extend(self._vote_requests(Kind.PRE_VOTE, self.term + 1, forced=False))
        elif self._urgent_ticks and self.role is Role.CANDIDATE and self.id in self._votes:  # its vote is on disk
            requests = self._vote_requests(Kind.VOTE, self.term, forced=False)
            self._messages.extend([request for request in requests if request.to in self.config.hosts])
        self._urgent_ticks = max(0, self._urgent_ticks - 1)

    def set_election_ticks(self, ticks: int) -> None:
        """Adapt the election timeout to the network; it is never shorter than that of the settings."""
        ticks = max(ticks, self.settings.election_ticks)
        change = ticks - self.election_ticks
        if self.role is not Role.LEADER and self._elapsed >= self.election_ticks:
            self._elapsed += change  # a leader that is considered lost stays lost
        self._timeout += change
        self.election_ticks = ticks

    def unreachable(self, peer: str) -> None:
        """Handle a lost link to ``peer``. If it leads, start an election soon instead of after the whole timeout.

        Peers that still hear from the leader refuse the pre-vote, so one broken link does not depose it.  All
        followers notice at the same moment, and take turns by their ids.
        """
        if self.role is Role.FOLLOWER and peer == self.leader:
            self._take_turn(peer)
            self._urgent_ticks = self.election_ticks

    def _take_turn(self, passed: str) -> None:
        """Campaign within a few ticks, after the hosts with lower ids other than ``passed``."""
        turn = len([host for host in self.config.hosts if host <= self.id and host != passed])
        self._elapsed = max(self._elapsed, self.election_ticks)
        self._timeout = self._elapsed + min(turn, self.settings.lost_link_ticks)

    def heard_from(self, peer: str, term: int) -> None:
        """Count a peer as reachable, because its heartbeat or its reply has arrived and waits to be handled."""
        if term != self.term:
            return
        if self.role is Role.FOLLOWER and peer == self.leader:
            self._elapsed = 0
        elif peer in self.progress:
            self.progress[peer].active = True

    def step(self, m: Message) -> None:
        """Handle one message from a peer (or from itself, after a sync)."""
        if m.term > self.term:
            if self._ignores_disturbance(m):
                return
            self._meet_higher_term(m)
        elif m.term < self.term:
            self._answer_lower_term(m)
            return
        if m.kind in (Kind.VOTE, Kind.PRE_VOTE):
            self._on_vote_request(m)
        elif self.role is Role.LEADER:
            self._step_leader(m)
        elif self.role is Role.FOLLOWER:
            self._step_follower(m)
        else:
            self._step_candidate(m)

    def propose(self, datas: list[bytes]) -> int:
        """Append commands to the leader's log, and return the index of the first.

        If this raises :class:`NotLeaderError` or :class:`ProposalDroppedError`, nothing was appended.
        """
        return self._append([(self.term, EntryKind.COMMAND, data) for data in datas])

    def begin_batch(self) -> None:
        """Until :meth:`end_batch`, send followers without clients only what is needed to commit.

        The quorum that answered first gets entries at once, but no later commit index: it only stores them, and
        applies the whole batch afterwards.  This only delays information, which Raft tolerates in any case.
        """
        self.is_batching = True
        self._batch_commit = self.log.commit

    def end_batch(self) -> None:
        """Send everything that was held back."""
        self.is_batching = False
        self._broadcast_append()
        self._announce_commit()

    def note_client(self) -> None:
        """Note that a client uses this peer's store, so that the leader does not hold back its entries."""
        self._idle_ticks = 0

    def propose_config(self, config: Config) -> int:
        """Start a membership change to ``config``, and return the index of its entry.

        A change of voters goes through a joint configuration (4.3) that the leader leaves by itself. While another
        change is under way, this raises :class:`ProposalDroppedError`.
        """
        if self.role is not Role.LEADER:
            raise NotLeaderError(self.leader)
        if self._config_index > self.log.applied or self.config.outgoing:
            raise ProposalDroppedError("another membership change is under way")
        if not config.voters:
            raise ProposalDroppedError("a configuration needs at least one voter")
        outgoing = self.config.voters if config.voters != self.config.voters else frozenset[str]()
        target = replace(config, outgoing=outgoing)
        return self._append([(self.term, EntryKind.CONFIG, encode(target.dump()))])

    def forget_progress(self, member: str) -> None:
        """Reset the progress of a member that has lost its log."""
        if member in self.progress:
            self.progress[member] = Progress(self.log.last_index + 1)

    def broken_invariant(self) -> str:
        """Describe an invariant of :class:`Progress` that is broken, or return an empty string."""
        if self.role is not Role.LEADER:
            return "a peer that does not lead tracks followers" if self.progress else ""
        if set(self.progress) != self.config.everyone - {self.id}:
            return f"the leader tracks {sorted(self.progress)}, which are not the other members"
        last_index = self.log.last_index
        for peer, progress in self.progress.items():
            broken = progress.broken_invariant(last_index, self.log.commit, self.settings.inflight_appends_max)
            if broken:
                return f"follower {peer}: {broken}"
        return ""

    @property
    def config_index(self) -> int:
        """Return the log index of the configuration in force, or of the snapshot that contained it."""
        return self._configs[-1][0]

    @property
    def hears_leader(self) -> bool:
        """Return whether this peer leads, or has recently heard from a leader."""
        return bool(self.leader) and (self.role is Role.LEADER or self._elapsed < self.election_ticks)

    def config_at(self, index: int) -> Config:
        """Return the configuration that was in force at an index, for a snapshot up to there."""
        return next(config for at, config in reversed(self._configs) if at <= index)

    def _find_configs(self, first_index: int) -> None:
        """Find the configurations in the log after entries from ``first_index`` on were added or replaced.

        The latest one is in force, committed or not (4.1).
        """
        self._configs = [pair for pair in self._configs if pair[0] < first_index] or self._configs[:1]
        for index, data in self.log.configs_from(first_index):
            self._configs.append((index, Config.load(decode(data))))
        self.config = self._configs[-1][1]
        if self.role is Role.LEADER:
            self._write_quick = []
            for peer in sorted(self.config.everyone - {self.id}):
                if peer not in self.progress:
                    self.progress[peer] = Progress(self.log.last_index + 1)
            for peer in set(self.progress) - self.config.everyone:
                del self.progress[peer]

    def read(self, *contexts: int) -> None:
        """Ask for linearizable read points (6.4), which share a round; they come in ``Ready.reads``."""
        if self.role is not Role.LEADER:
            raise NotLeaderError(self.leader)
        self._reads_waiting.extend(contexts)
        self._start_read_round()

    def transfer(self, to: str) -> None:
        """Transfer leadership (3.10): bring a host up to date, then let it start an election at once."""
        if self.role is not Role.LEADER or to == self.id or to not in self.config.hosts:
            return
        self._transfer_to = to
        self._elapsed = 0
        if self.progress[to].match == self.log.last_index:
            self._send(to, Kind.TIMEOUT_NOW)
        else:
            self._send_append(to)

    @property
    def handing_over(self) -> bool:
        """Return whether leadership is being transferred. Nothing is appended until that succeeds or fails."""
        return bool(self._transfer_to)

    def applied(self, index: int) -> None:
        """Note that the actor has applied everything up to ``index``."""
        self.log.applied = index
        self._leave_joint()

    def _leave_joint(self) -> None:
        """Append the second half of a change of voters (4.3), once the joint configuration is applied."""
        if (
            self.role is Role.LEADER
            and self.config.outgoing
            and self._config_index <= self.log.applied
            and not self._transfer_to
        ):
            leave = replace(self.config, outgoing=frozenset())
            self._append([(self.term, EntryKind.CONFIG, encode(leave.dump()))], bounded=False)

    def apply_config(self, data: bytes) -> Config:
        """Handle a committed configuration entry, which is already in force, and return its configuration."""
        config = Config.load(decode(data))
        left_out = not config.may_lead(self.id) and not self.config.may_lead(self.id)
        if self.role is Role.LEADER and left_out:  # unless the entry is old and it was added again since
            self._become_follower(self.term, "")  # a removed leader steps down (4.2.2)
        if self._reads_in_round:  # The round may be waiting for a voter that is gone now.
            self._finish_read_round()
        return config

    def restored(self, index: int, term: int, config: Config, leader: str) -> None:
        """Continue from a snapshot up to ``index``, which has been installed and is on disk."""
        self.log.restore(index, term)
        self._applied_handed = index
        kept = [pair for pair in self._configs if index < pair[0] <= self.log.last_index]
        self._configs = [(index, config), *kept]
        self.config = self._configs[-1][1]
        self.leader = leader
        self._after_sync.append(Message(Kind.APPEND_REPLY, self.id, leader, self.term, index=index))

    def snapshot_sent(self, peer: str, index: int, ok: bool) -> None:
        """Resume replication to ``peer`` after the actor has sent it a snapshot, or has failed to."""
        progress = self.progress.get(peer)
        if progress is None or progress.state != "snapshot":
            return
        progress.state = "probe"
        progress.probe_sent = not ok  # after a failure wait for the next heartbeat reply
        progress.next = max(index if ok else 0, progress.match) + 1
        if ok:
            self._send_append(peer)

    def persisted(self, hard_state: HardState | None, last_index: int, last_term: int) -> None:
        """Note that everything in a ``Ready`` is on disk. Call this before sending its ``after_sync``."""
        if last_index:
            self.log.stabilise(last_index, last_term)

    @property
    def has_ready(self) -> bool:
        """Return whether :meth:`ready` would return anything."""
        return bool(
            self._messages
            or self._after_sync
            or self._snapshots
            or self._reads_done
            or self.log.has_unwritten
            or self._has_unsaved_state()
            or self.log.appliable > self._applied_handed
        )

    def _has_unsaved_state(self) -> bool:
        return self.term != self._saved.term or self.vote != self._saved.vote

    def ready(self) -> Ready:
        """Return the work that has come up since the last call. Each item is returned only once."""
        out = Ready(self._messages, self._after_sync, self._reads_done, self._snapshots)
        self._messages = []
        self._after_sync = []
        self._snapshots = []
        self._reads_done = []
        if self._has_unsaved_state():
            out.hard_state = self._saved = HardState(self.term, self.vote)
        out.first_index, out.entries = self.log.take_unwritten()
        out.committed = self.log.slice_bounded(
            self._applied_handed + 1, self.log.appliable + 1, self.settings.apply_bytes_max
        )
        self._applied_handed += len(out.committed)
        return out

    # -- time ----------------------------------------------------------------------------

    def _tick_leader(self) -> None:
        self._heartbeat_elapsed += 1
        self._leave_joint()
        if self._elapsed >= self.election_ticks:
            self._elapsed = 0
            self._transfer_to = ""
            active = {p for p, progress in self.progress.items() if progress.active}
            if not self.config.has_quorum(active | {self.id}):
                self._become_follower(self.term, "")  # CheckQuorum
                return
            for progress in self.progress.values():
                progress.was_active = progress.active
                progress.active = False
        if self._heartbeat_elapsed >= self.settings.heartbeat_ticks:
            self._heartbeat_elapsed = 0
            self._broadcast_heartbeat(self.progress)
        elif self._reads_in_round and self._read_asked:  # the peers that were asked are slow: ask the others, too
            self._broadcast_heartbeat([peer for peer in self.progress if peer not in self._read_asked])
        self._read_asked = frozenset()

    def answering_peers(self) -> list[str]:
        """Return the peers that a status shows as answering. Just after a quorum check, none has had the time to."""
        is_early = 2 * self._elapsed < self.election_ticks
        return [peer for peer, known in self.progress.items() if known.active or (is_early and known.was_active)]

    def _voting(self) -> frozenset[str]:
        return self.config.voters | self.config.outgoing

    # -- terms and roles -----------------------------------------------------------------

    def _ignores_disturbance(self, m: Message) -> bool:
        """Return whether a message is a request for a vote that is ignored, because the leader is still heard (9.6)."""
        return (
            m.kind in (Kind.VOTE, Kind.PRE_VOTE)
            and not m.context  # set when leadership is being transferred on purpose
            and self.hears_leader
        )

    def _meet_higher_term(self, m: Message) -> None:
        if m.kind == Kind.PRE_VOTE or (m.kind == Kind.PRE_VOTE_REPLY and not m.reject):
            return  # a pre-vote names a term that does not exist yet
        leads = m.kind in (Kind.APPEND, Kind.HEARTBEAT, Kind.SNAPSHOT_DONE)
        self._become_follower(m.term, m.frm if leads else "")

    def _answer_lower_term(self, m: Message) -> None:
        """Inform a former leader or candidate of the current term."""
        if m.kind in (Kind.APPEND, Kind.HEARTBEAT):
            self._send(m.frm, Kind.APPEND_REPLY, reject=True, index=m.index, hint=0)
        elif m.kind == Kind.PRE_VOTE:
            self._send(m.frm, Kind.PRE_VOTE_REPLY, reject=True)

    def _reset(self, term: int) -> None:
        if term != self.term:
            self.term = term
            self.vote = ""
            self._leaderless_terms += 1
        self.leader = ""
        self._elapsed = 0
        self._heartbeat_elapsed = 0
        doublings = min(max(self._leaderless_terms - _PROMPT_TERMS, 0), _DOUBLINGS_MAX)
        self._timeout = (self.election_ticks + self._draw(self.settings.election_ticks)) << doublings
        self._votes = {}
        self._transfer_to = ""
        self._uncommitted_bytes = 0
        self._reads_in_round = []
        self._reads_waiting = []
        self._read_acks = set()
        self._write_quick = []
        self._read_asked = frozenset()

    def _become_follower(self, term: int, leader: str) -> None:
        self._reset(term)
        self.role = Role.FOLLOWER
        self.leader = leader
        self.progress = {}

    def _campaign(self, pre: bool, forced: bool = False) -> None:
        """Start an election. With ``pre``, only ask whether it could be won (9.6)."""
        term = self.term + 1
        if pre:
            self._elapsed = 0
            self._timeout = self.election_ticks + self._draw(self.settings.election_ticks)
            self.role = Role.PRE_CANDIDATE
            self.leader = ""
            self._votes = {}
        else:
            self._reset(term)
            self.role = Role.CANDIDATE
            self.vote = self.id
            self.elections += 1
        kind = Kind.PRE_VOTE if pre else Kind.VOTE
        own = Message(kind + 1, self.id, self.id, term)
        requests = self._vote_requests(kind, term, forced)
        if pre:
            self._messages.extend(requests)
            self._on_vote_reply(own)
        else:  # its own vote must be on disk before it counts and others are asked
            self._after_sync.append(own)
            self._after_sync.extend(requests)

    def _vote_requests(self, kind: int, term: int, forced: bool) -> list[Message]:
        """Return a request for each voter that has not answered."""
        last = self.log.last_index
        last_term = self.log.last_term
        return [Message(kind, self.id, peer, term, last, last_term, context=int(forced)) for peer in self._unheard()]

    def _unheard(self) -> list[str]:
        """Return the other voters that have not answered in this election."""
        return sorted(peer for peer in self._voting() if peer != self.id and peer not in self._votes)

    def _become_leader(self) -> None:
        unheard = self._unheard()
        self._leaderless_terms = 0
        self._reset(self.term)
        self.role = Role.LEADER
        self.leader = self.id
        self.progress = {peer: Progress(self.log.last_index + 1) for peer in sorted(self.config.everyone - {self.id})}
        for peer in unheard:  # such as the leader that has just died
            self.progress[peer].active = False
        self._config_index = self.log.last_index  # until then, assume one may be pending
        self._append([(self.term, EntryKind.EMPTY, b"")], bounded=False)  # commits what earlier terms left (5.4.2)

    # -- voting --------------------------------------------------------------------------

    def _on_vote_request(self, m: Message) -> None:
        pre = m.kind == Kind.PRE_VOTE
        up_to_date = (m.log_term, m.index) >= (self.log.last_term, self.log.last_index)
        if pre:
            # grant it if this peer has no leader, or an older term
            free = m.term > self.term or (not self.leader and self.vote in ("", m.frm))
        else:
            free = self.vote == m.frm or (not self.vote and not self.leader)
        granted = up_to_date and free
        if pre:
            reply_term = m.term if granted else self.term
            self._messages.append(Message(Kind.PRE_VOTE_REPLY, self.id, m.frm, reply_term, reject=not granted))
            if granted and self.role is Role.PRE_CANDIDATE and m.frm < self.id:
                self.role = Role.FOLLOWER  # two candidates would split the vote; this one's timer keeps running
            if granted and self._urgent_ticks:  # leave it the time to store its own vote
                self._timeout = max(self._timeout, self._elapsed + self.settings.lost_link_ticks)
            return
        if granted:
            self.vote = m.frm
            self._elapsed = 0
        elif free and self._urgent_ticks:  # the dead leader's last entry has arrived since the pre-vote
            self._take_turn(m.frm)
        self._after_sync.append(Message(Kind.VOTE_REPLY, self.id, m.frm, self.term, reject=not granted))

    def _on_vote_reply(self, m: Message) -> None:
        is_news = m.frm not in self._votes
        self._votes.setdefault(m.frm, not m.reject)
        granted = {peer for peer, yes in self._votes.items() if yes}
        refused = set(self._votes) - granted
        if self.config.has_quorum(granted):
            if self.role is Role.PRE_CANDIDATE:
                self._campaign(pre=False)
            else:
                self._become_leader()
        elif self.config.has_quorum(refused):
            self._become_follower(self.term, "")
        elif self._urgent_ticks and is_news and refused and len(self._unheard()) == 1:  # split: the last voter is dead
            self._take_turn(self._unheard()[0])

    # -- steps by role -------------------------------------------------------------------

    def _step_follower(self, m: Message) -> None:
        if m.kind == Kind.APPEND:
            self._hear(m.frm)
            self._on_append(m)
        elif m.kind == Kind.HEARTBEAT:
            self._hear(m.frm)
            self.log.commit_to(min(m.commit, self.log.last_index))
            self._send(m.frm, Kind.HEARTBEAT_REPLY, context=m.context, index=self.log.last_index)
        elif m.kind == Kind.SNAPSHOT_DONE:
            self._hear(m.frm)
        elif m.kind == Kind.TIMEOUT_NOW and self.config.may_lead(self.id):
            self._campaign(pre=False, forced=True)

    def _step_candidate(self, m: Message) -> None:
        if m.kind in (Kind.APPEND, Kind.HEARTBEAT, Kind.SNAPSHOT_DONE):
            self._become_follower(m.term, m.frm)
            self._step_follower(m)
        elif (m.kind == Kind.PRE_VOTE_REPLY and self.role is Role.PRE_CANDIDATE) or (
            m.kind == Kind.VOTE_REPLY and self.role is Role.CANDIDATE
        ):
            self._on_vote_reply(m)

    def _step_leader(self, m: Message) -> None:
        if m.kind == Kind.APPEND_REPLY and m.frm == self.id:
            self._advance_commit()
            return
        progress = self.progress.get(m.frm)
        if progress is None:
            return
        progress.active = True
        if m.kind == Kind.APPEND_REPLY:
            self._on_append_reply(m, progress)
        elif m.kind == Kind.HEARTBEAT_REPLY:
            self._on_heartbeat_reply(m, progress)
        elif m.kind == Kind.RECEIVED:
            self._on_received(m, progress)

    def _hear(self, leader: str) -> None:
        if self._leaderless_terms > _PROMPT_TERMS:
            self._timeout = self.election_ticks + self._draw(self.settings.election_ticks)
        self._leaderless_terms = 0
        self._elapsed = 0
        self.leader = leader

    # -- replication ---------------------------------------------------------------------

    def _on_append(self, m: Message) -> None:
        if m.index < self.log.commit:  # these entries are committed: acknowledge them
            if m.context != QUIET:
                self._acknowledge(m.frm, self.log.commit)
            return
        if self.log.matches(m.index, m.log_term):
            last_new = self.log.merge(m.index, m.entries)
            if self._configs[-1][0] > m.index or any(e[1] == EntryKind.CONFIG for e in m.entries):
                self._find_configs(m.index + 1)
            self.log.commit_to(min(m.commit, last_new))
            if m.context != QUIET:
                self._acknowledge(m.frm, last_new)
            return
        hint = self.log.conflict_hint(min(m.index, self.log.last_index), m.log_term)
        self._send(m.frm, Kind.APPEND_REPLY, reject=True, index=m.index, hint=hint, log_term=self.log.term(hint))

    def _acknowledge(self, leader: str, index: int) -> None:
        """Acknowledge entries once they are on disk; if the disk stalls, report at once that they were received."""
        context = IDLE if self._idle_ticks >= IDLE_TICKS else 0
        self._after_sync.append(Message(Kind.APPEND_REPLY, self.id, leader, self.term, index, context=context))
        if self.lagging and index > self.log.stable:
            self._messages.append(Message(Kind.RECEIVED, self.id, leader, self.term, index, commit=self.log.stable))

    def _on_append_reply(self, m: Message, progress: Progress) -> None:
        if m.reject:
            if m.index <= progress.match or (progress.state == "probe" and m.index != progress.next - 1):
                return  # an old answer
            floor = self.log.conflict_hint(m.hint, m.log_term) if m.log_term else m.hint
            progress.probe(max(min(m.index, floor + 1), progress.match + 1))
            self._send_append(m.frm)
            return
        if m.index > self.log.last_index:
            raise AssertionError(f"{m.frm} acknowledged {m.index}, beyond the leader's log")
        progress.is_idle = m.context == IDLE
        was_probing = progress.state != "replicate"
        moved = progress.acknowledge(m.index)
        if progress.state == "snapshot" and progress.match < self.log.snapshot_index:
            return
        if was_probing and (moved or progress.state == "probe"):
            progress.replicate(progress.match + 1)
        if not (moved and self._advance_commit()) and progress.next <= self.log.last_index:
            self._offer_append(m.frm, progress)
        if m.frm == self._transfer_to and progress.match == self.log.last_index:
            self._send(m.frm, Kind.TIMEOUT_NOW)

    def _on_heartbeat_reply(self, m: Message, progress: Progress) -> None:
        progress.probe_sent = False
        progress.short_replies = progress.short_replies + 1 if 0 < m.index < progress.match else 0
        if progress.short_replies >= _SHORT_REPLIES_MAX:  # a clone of its machine has acknowledged in its name
            self.forget_progress(m.frm)
            progress = self.progress[m.frm]
        if progress.match < self.log.last_index and progress.state != "snapshot":
            self._send_more(m.frm, progress, m.index)
        if m.context and m.context == self._read_round and self._reads_in_round:
            self._read_acks.add(m.frm)
            self._finish_read_round()

    def _on_received(self, m: Message, progress: Progress) -> None:
        """Handle the report of a follower with a stalled disk.

        It has received the entries up to ``index``, and written those up to ``commit``. Received entries do not count
        for a quorum, but show that its log agrees, so it is no longer probed.
        """
        progress.durable = max(progress.durable, m.commit)
        if progress.state == "probe" and progress.match <= m.index <= self.log.last_index:
            progress.replicate(m.index + 1)
            progress.inflight.append(m.index)
            self._send_append(m.frm)

    def _send_more(self, to: str, progress: Progress, received: int) -> None:
        """Send entries to a follower whose log ends at ``received``.

        Entries that it has received but not acknowledged wait for its disk; their size is limited.
        If its log ends in different entries, the next append detects that.
        """
        if len(progress.inflight) >= self.settings.inflight_appends_max:
            oldest = progress.inflight[0]
            if received < oldest:
                # The appends were lost, or this reply is older than they are.  Repeating them would add to the delay,
                # so an empty append finds out: the follower rejects it if they were lost.
                if oldest == progress.inflight_at_heartbeat:
                    progress.inflight_at_heartbeat = 0
                    self._send_entries(to, progress.next - 1, ())
                return
            if self._unsynced_bytes(progress) < self.settings.unsynced_bytes_max:
                progress.inflight.popleft()
            else:
                self._send_entries(to, progress.next - 1, ())  # only the commit index
                return
        self._send_append(to, even_empty=True)

    def _unsynced_bytes(self, progress: Progress) -> int:
        return self.log.bytes_between(max(progress.match, progress.durable), progress.next - 1)

    def _append(self, entries: list[Entry], bounded: bool = True) -> int:
        if self.role is not Role.LEADER:
            raise NotLeaderError(self.leader)
        if self._transfer_to:
            raise ProposalDroppedError("leadership is being transferred")
        size = sum(len(entry[2]) for entry in entries)
        if (
            bounded
            and self._uncommitted_bytes
            and (self._uncommitted_bytes + size > self.settings.uncommitted_bytes_max)
        ):
            raise ProposalDroppedError(
                f"uncommitted_bytes_max: {self.settings.uncommitted_bytes_max} bytes wait for commit"
            )
        self._uncommitted_bytes += size
        first = self.log.last_index + 1
        self.log.append(entries)
        for offset, entry in enumerate(entries):
            if entry[1] == EntryKind.CONFIG:
                self._config_index = first + offset
                self._find_configs(first + offset)
        # the leader's own acknowledgement, due when these entries are on its disk
        self._after_sync.append(Message(Kind.APPEND_REPLY, self.id, self.id, self.term, index=self.log.last_index))
        self._broadcast_append()
        return first

    def _broadcast_append(self) -> None:
        for peer, progress in self.progress.items():
            self._offer_append(peer, progress)

    def _offer_append(self, to: str, progress: Progress) -> None:
        if not (self.is_batching and progress.is_idle) or to in self._write_quick:
            self._send_append(to)

    def _choose_quick(self, committed: int) -> None:
        """Choose the followers that get the next entries at once: those that were needed for this commit."""
        ahead = [peer for peer, progress in self.progress.items() if progress.match >= committed]
        if ahead == self._write_quick:
            return
        own = [self.id] if self.log.stable >= committed else []  # a slow disk here takes another follower
        self._write_quick = []
        for peer in ahead:
            if peer in self._voting() and not self.config.has_quorum(own + self._write_quick):
                self._write_quick.append(peer)

    def _announce_commit(self) -> None:
        """Send the commit index to followers that have not been sent it with entries; they need not answer.

        While later entries are on their way to a follower, it learns of this commit together with theirs.
        """
        commit = self.log.commit
        first = self.log.snapshot_index
        for peer, progress in self.progress.items():
            if (self.is_batching and progress.is_idle) or (progress.inflight and progress.inflight[-1] > commit):
                continue
            if progress.commit_sent < commit and progress.state == "replicate" and progress.next > first:
                self._send_entries(peer, progress.next - 1, (), QUIET)

    def _send_append(self, to: str, even_empty: bool = False) -> None:
        progress = self.progress[to]
        if progress.state == "snapshot":
            return
        if progress.state == "probe" and progress.probe_sent:
            return
        limit = self.settings.inflight_appends_max
        while True:
            if progress.state == "replicate" and len(progress.inflight) >= limit:
                return
            before = progress.next - 1
            if before < self.log.snapshot_index:
                if progress.active:
                    progress.state = "snapshot"
                    self._snapshots.append(to)
                return
            entries = self.log.entries_from(progress.next, self.settings.append_bytes_max)
            if not entries and progress.state == "replicate" and not even_empty:
                return
            even_empty = False
            self._send_entries(to, before, entries)
            if progress.state == "probe":
                progress.probe_sent = True
                return
            if not entries:
                return
            progress.next += len(entries)
            progress.inflight.append(progress.next - 1)

    def _send_entries(self, to: str, before: int, entries: tuple[Entry, ...], context: int = 0) -> None:
        progress = self.progress[to]
        term_before = self.log.term(before)
        commit = self.log.commit
        if self.is_batching and progress.is_idle:
            commit = max(progress.commit_sent, self._batch_commit)
        progress.commit_sent = commit
        self._messages.append(
            Message(Kind.APPEND, self.id, to, self.term, before, term_before, commit, entries, context=context)
        )

    def _advance_commit(self) -> bool:
        """Commit what a quorum has on disk, if it is of this term (5.4.2), and tell the followers at once.

        Clients read from any member: a write that one has acknowledged should be visible on the others at once.
        """
        match = {peer: progress.match for peer, progress in self.progress.items()}
        match[self.id] = self.log.stable
        index = self.config.committed(match)
        if index <= self.log.commit or self.log.term(index) != self.term:
            return False
        self._uncommitted_bytes = max(0, self._uncommitted_bytes - self.log.bytes_between(self.log.commit, index))
        self.log.commit_to(index)
        self._choose_quick(index)
        if self._reads_waiting:
            self._start_read_round()
        self._broadcast_append()
        self._announce_commit()
        return True

    # -- heartbeats and reads ------------------------------------------------------------

    def _broadcast_heartbeat(self, peers: Iterable[str]) -> None:
        context = self._read_round if self._reads_in_round else 0
        for peer in peers:
            progress = self.progress[peer]
            commit = min(progress.match, self.log.commit)
            progress.commit_sent = max(progress.commit_sent, commit)
            progress.inflight_at_heartbeat = progress.inflight[0] if progress.inflight else 0
            self._messages.append(Message(Kind.HEARTBEAT, self.id, peer, self.term, commit=commit, context=context))

    def _start_read_round(self) -> None:
        if self._reads_in_round or not self._reads_waiting:
            return
        if self.log.term(self.log.commit) != self.term:
            return  # the entries that earlier terms committed are not known yet (6.4, step 1)
        self._read_round += 1
        self._read_round_index = self.log.commit
        self._read_acks = {self.id}
        self._reads_in_round = self._reads_waiting
        self._reads_waiting = []
        if self._finish_read_round():
            return
        # A quorum is enough to confirm (6.4), so only the peers that answered first the last time are asked.
        # If one of them does not answer, the others are asked at the next tick.
        quick = self._read_quick & self._voting()
        self._read_asked = quick if self.config.has_quorum(quick | {self.id}) else frozenset()
        self._broadcast_heartbeat(sorted(quick) if self._read_asked else self.progress)

    def _finish_read_round(self) -> bool:
        if not self.config.has_quorum(self._read_acks):
            return False
        index = self._read_round_index
        self._reads_done.extend((context, index) for context in self._reads_in_round)
        self._reads_in_round = []
        self._read_quick = frozenset(self._read_acks - {self.id})
        self._start_read_round()
        return True

    # -- sending ---------------------------------------------------------------------------

    def _send(
        self,
        to: str,
        kind: int,
        *,
        index: int = 0,
        log_term: int = 0,
        reject: bool = False,
        hint: int = 0,
        context: int = 0,
    ) -> None:
        self._messages.append(Message(kind, self.id, to, self.term, index, log_term, 0, (), reject, hint, context))
