"""The store client of a machine without a vote, which has no log and no replica and asks the voters instead.

The agent replaces the Raft peer and answers the same messages by asking one voter's agent server.  It fails over
to another voter when that one does not answer or cannot serve.  The events of all watches come in one stream
(``stream_client.py``).  Each watch knows its next revision, so another voter continues exactly where the last one
stopped.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any

from msgspec import ValidationError, convert
from msgspec.structs import replace

from argosy_core.rules.cluster.leases import LEASE_S, RENEW_SHARE, FleetSize
from argosy_core.rules.cluster.standby import servers
from argosy_core.store.store import Item, StoreError
from kernel.actor import Actor, handles
from kernel.defects import report_if_defect
from kernel.errors import ExpectedError
from kernel.mailbox import Promise
from metrics.sample import Sample
from transport.errors import NoLinkError, RemoteError
from transport.router import Router

from ..ports import Ports
from ..replica.membership import RemovedError, depart
from ..replica.messages import (
    BUSY,
    CORRUPT,
    NO_LEADER,
    NO_SPACE,
    OVERLOADED,
    TIMED_OUT,
    TOO_LARGE,
    KeepAlive,
    Propose,
    Query,
    Range,
    ReplicaError,
    ReplicaStatus,
    ReplicaUp,
    Status,
    TimeToLive,
    TransferLeadership,
    Unwatch,
    Watch,
)
from .errors import NotAllowed, UnknownAgent
from .followers import Followers
from .messages import WATCHES_MAX, AgentPropose, AgentRange, AgentReads, AgentStatus, LeaseRests, VoterStatus, unpacked
from .read_batches import ReadBatches
from .read_window import ReadWindow
from .roll_call import RollCall
from .shared_ranges import is_shared
from .stream_client import StreamClient, VoterLink
from .urgency import is_urgent_read
from .voter_choice import emptier_follower, is_comparison_due, relieving_followers

logger = logging.getLogger("argosy.agent")

#: Seconds that one voter has to answer before another is asked; at most, where voters are slow.
VOTER_S = 1.0
VOTER_S_MAX = 8.0
#: How many times longer than the last answer took the next one may take.
SLACK = 3.0
#: While the machine's lease rests: the seconds that a voter has at least, and the share of a longer time that is left
#: after a quick answer.
_RESTING_S = 2.0
_DECAY = 0.9
#: Seconds for which a machine whose lease rests waits for a follower's answer to anything but a renewal.
_RESTING_WAIT_S = 20.0
#: Followers that an agent tries without getting an answer, before it also chooses the leader.
_SPARING_CHOICES = 2
#: The share of the lease after which a renewal counts as late. The voters have as long to answer the roll call.
_LATE_SHARE = 1 / 16
#: Seconds between two checks that the voter's kernel answers, and of silence after which another voter is chosen.
PROBE_S = 1.0
_SILENT_S = 2.25
#: Seconds before a failed request is repeated, and between two checks whether the status is due.
AGAIN_S = 0.1
POLL_S = 5.0
#: Seconds after which an agent asks again who votes, unless a voter has failed meanwhile; and for an answer.
VOTERS_S = 20.0
STATUS_S = 4.0
#: Seconds for a read, and the first and the longest pause of reads after one that no voter has answered.
_READ_S = 6.0
_READ_PAUSE_S = 4.0
_READ_PAUSE_S_MAX = 32.0
#: Seconds during which every voter must say that this machine is not an agent before it stops.
REMOVED_S = 3.0
#: Seconds between two searches for a voter with room for more watches, or for a follower.
_SEARCH_S = 30.0
#: The room that such a voter must have beyond this machine's watches, because other agents may be moving there too.
_SPARE_WATCHES = 1_000
#: Refusals after which another voter may do better; nothing has been done.
_ELSEWHERE = frozenset({NO_LEADER, CORRUPT, OVERLOADED, UnknownAgent.code, "not_found", "dead", "asks_max"})
#: Failures that are caused by slow voters, and not by what is read or watched.
_LATE = frozenset({NO_LEADER, TIMED_OUT, "AskTimeout", "MailboxFullError"})
#: Refusals of the voter's Raft peer; other codes are the store's.
_OF_PEER = frozenset({BUSY, TIMED_OUT, TOO_LARGE, NO_SPACE, NotAllowed.code})
#: The requests for which a machine whose lease rests waits at a slow follower.
_Patient = AgentPropose | AgentRange | AgentReads | AgentStatus


class _NoAnswer(ExpectedError):
    """A voter did not answer or cannot serve; another one may."""

    def __init__(self, error: Exception, is_undone: bool) -> None:
        super().__init__(str(error))
        self.is_undone = is_undone


@dataclass(slots=True)
class Voters:
    """What an agent knows about the voters; other actors read it as ``raft_ref.view``."""

    addresses: dict[str, str]  # of their transports, by id
    asked: str = ""  # the one that gets this machine's requests
    failovers: int = 0  # how often another one was chosen because that one failed
    status: ReplicaStatus | None = None  # the last that one of them sent
    is_large: bool = False  # the fleet, according to that status

    def names(self) -> dict[str, str]:
        """Names of the members, by id."""
        return {member: about[0] for member, about in self.status.info.items()} if self.status is not None else {}


class Agent(Actor):
    """Forwards the messages of the Raft peer to a voter; it has the peer's actor path."""

    def __init__(self, machine: str, ports: Ports, router: Router, seeds: dict[str, str]) -> None:
        """``seeds``: transport addresses of members known from before, by id."""
        super().__init__()
        self.machine = machine
        self._ports = ports
        self._router = router
        self._voters = Voters(dict(seeds))
        self.show(self._voters)
        self._follows = Followers(self, self._on_watch_refused)
        link = VoterLink(lambda: self._voters.asked, self._ask_voter, self._next_pause_s)
        self._stream = StreamClient(self, self._follows, link)
        self._next_search_at = 0.0  # for a voter with room for more watches
        self._status_due = 0.0
        self._status_paused_until = 0.0  # by a failure; applies while the lease rests, even after a change of voters
        self._voter_s = VOTER_S
        self._lease_s = LEASE_S  # longer in a large fleet, where voters get more time in proportion
        self._has_failed_over = False  # and the new voter has not answered yet
        self._unanswered_choices = 0  # of voters, since the last answer
        self._roll_call = RollCall(self, self._status_of)
        self._is_resting = False  # the machine's lease
        self._read_pause_s = 0.0  # 0 while reads are answered
        self._next_read_at = 0.0
        self._reads = ReadWindow(self)
        self._batches = ReadBatches(self, self._read)
        self._next_relief_at = 0.0  # the next search for a follower, while the leader serves this machine
        self._awaited: dict[Promise, str] = {}  # answers for which it waits only while it stays with their voter
        self._probed = ""  # the voter whose kernel is asked
        self._refused_at: dict[str, float] = {}  # voters that say this machine is not an agent

    @property
    def _spared_leader(self) -> str:
        """The leader according to the last status; empty if there is none, or no other voter to turn to."""
        status = self._voters.status
        return status.leader if status is not None and len(self._voters.addresses) > 1 else ""

    def metrics(self) -> Iterator[Sample]:
        """The voters, and how often the one that gets requests failed."""
        yield Sample("argosy_agent_voters", len(self._voters.addresses))
        yield Sample("argosy_agent_failovers", self._voters.failovers)

    def on_start(self) -> None:
        """Open links to the voters; let this host's actors read their ranges again."""
        self._ports.net.set_peers(self._voters.addresses)
        self._choose()
        self._follows.clear_problem()
        self.system.subscribe(LeaseRests, self.actor_ref, replay=True)
        self.every(POLL_S, self._poll)
        self.start_task(self._poll())
        self.system.publish(ReplicaUp())

    # -- one voter after the other ---------------------------------------------------------------

    def _choose(self) -> None:
        """Switch to another voter, chosen at random so that agents spread over all of them.

        It passes over voters that are known to be silent.  It also spares the leader, for as long as it gets answers
        from followers: every request waits for the leader, so that may be why the last voter has failed.
        """
        others = sorted(set(self._voters.addresses) - {self._voters.asked}) or sorted(self._voters.addresses)
        others = self._roll_call.answering(others) or others
        if self._unanswered_choices < _SPARING_CHOICES:
            others = [voter for voter in others if voter != self._spared_leader] or others
        self._unanswered_choices += 1
        self._status_due = 0.0
        self._has_failed_over = bool(self._follows)
        if others:
            self._voters.asked = others[self._ports.rng.below(len(others))]
        for answer, voter in self._awaited.items():
            if voter != self._voters.asked:
                self.after(0.0, partial(answer.fail, ReplicaError(NO_LEADER, "this machine has left the voter")))

    def _fail_over(self) -> None:
        if self._is_resting and self._ports.net.silent_s(self._voters.asked) >= _RESTING_S:  # dead rather than slow
            self._status_paused_until = 0.0
        self._voters.failovers += 1
        self._choose()

    async def _call_roll(self) -> None:
        """Find the silent voters while a renewal is late, and leave one that was chosen before that was known."""
        if self._is_resting or self._roll_call.is_current:
            return
        self._roll_call.begin(self._voters.addresses, self._lease_s)
        await self.sleep(self._lease_s * _LATE_SHARE)
        answering = self._roll_call.answering(self._voters.addresses)
        if self._unanswered_choices and answering and self._voters.asked not in answering:
            self._fail_over()

    def _probe(self) -> None:
        """Leave a voter that has lost power.  The renewals of a large fleet are too rare to notice that in time."""
        voter = self._voters.asked
        before = self._probed
        if voter != before:
            self._probed = voter
            self._ports.net.stop_probing()
        if self._ports.net.silent_s(voter) >= _SILENT_S and voter == before:  # the first call begins the probes
            self._fail_over()
            self.start_task(self._poll())
        self.after(PROBE_S, self._probe)

    def _move_watches(self) -> None:
        """Follow all ranges at the new voter: the last one may be cut off, and still keep them waiting.

        This waits for an answer of its actors: if all voters are overloaded, moving watches would add to the load.
        """
        self._has_failed_over = False
        self._stream.move()

    async def _ask(self, message: Any, patience: float, may_repeat: bool = True) -> Any:
        """Ask one voter after the other for ``patience`` seconds, as long as nothing can be done twice.

        Voters that are slow get more time for each answer: retries of thousands of agents would keep them slow.
        """
        until = self.now() + patience
        pause_s = AGAIN_S
        while True:
            asked = self.now()
            left = until - asked
            voter_s = max(self._voter_s, VOTER_S * self._lease_s / LEASE_S)
            try:
                answer = await self._ask_voter(message, min(voter_s, left) if may_repeat else left)
                if may_repeat:  # other commands also wait for a new leader
                    least_s = max(_RESTING_S, _DECAY * self._voter_s) if self._is_resting else VOTER_S
                    self._voter_s = min(max(least_s, SLACK * (self.now() - asked)), VOTER_S_MAX)
                return answer
            except _NoAnswer as error:
                if self.now() - asked >= self._voter_s:
                    self._voter_s = min(2 * self._voter_s, VOTER_S_MAX)
                if not (may_repeat or error.is_undone):
                    raise ReplicaError(
                        TIMED_OUT, f"the voter did not answer, so the request may or may not have been applied: {error}"
                    ) from None
                if until - self.now() <= pause_s:
                    raise ReplicaError(NO_LEADER, f"no voter could answer: {error}") from None
            await self.sleep(pause_s)
            pause_s = self._next_pause_s(pause_s)

    def _next_pause_s(self, pause_s: float) -> float:
        """Without a fence to beat, retries back off."""
        return min(max(2 * pause_s, AGAIN_S), _RESTING_S) if self._is_resting else AGAIN_S

    async def _ask_voter(self, message: Any, seconds: float) -> Any:
        """Ask the chosen voter, and choose another if it fails.

        Raises :class:`_NoAnswer`, or what every voter would refuse: ``ReplicaError`` and ``StoreError``.
        """
        voter = self._voters.asked
        try:
            if self._is_resting and voter != self._spared_leader and isinstance(message, _Patient):
                answer = await self._ask_patiently(voter, message)
            else:
                answer = await self.ask(self._router.ref(voter, "desk"), message, seconds)
        except Exception as error:
            report_if_defect(error)
            code = error.code if isinstance(error, RemoteError) else ""
            # A busy leader should serve no agents, and a voter with a full disk learns of no placements.
            is_unfit = code == NO_SPACE or (code in _LATE and voter == self._spared_leader)
            if is_unfit and self._is_resting and voter == self._voters.asked:
                self._fail_over()
            if code and code not in _ELSEWHERE:
                raise (ReplicaError if code in _OF_PEER else StoreError)(code, str(error)) from None
            if code == UnknownAgent.code:
                self._note_refusal(voter)
            if voter == self._voters.asked:
                self._fail_over()
            raise _NoAnswer(error, bool(code) or isinstance(error, NoLinkError)) from None
        self._refused_at.clear()
        self._unanswered_choices = 0
        if self._has_failed_over and voter == self._voters.asked:
            if type(message) is KeepAlive:  # the stand-in of an overloaded voter answers these, too
                self.start_task(self._poll())
            else:
                self._move_watches()
        return answer

    async def _ask_patiently(self, voter: str, message: _Patient) -> Any:
        """Wait for a slow voter, until the agent leaves it for another reason.

        If thousands of agents gave up and asked elsewhere, busy voters would compute only answers that nobody awaits.
        """
        answer = Promise()

        def settle(value: Any, error: BaseException | None) -> None:
            if error is None:
                answer.reply(value)
            else:
                answer.fail(error)

        self._awaited[answer] = voter
        self.ask_then(self._router.ref(voter, "desk"), message, _RESTING_WAIT_S, settle)
        try:
            return await answer
        finally:
            del self._awaited[answer]

    def _note_refusal(self, voter: str) -> None:
        first = self._refused_at.setdefault(voter, self.now())
        if set(self._voters.addresses) <= set(self._refused_at) and self.now() - first > REMOVED_S:
            depart(self.system, RemovedError(self.machine, 0), self._voters.addresses)

    async def _poll(self) -> None:
        """Learn who votes now, and where, and how far the watches have got."""
        if self.now() < self._status_due or (self._is_resting and self.now() < self._status_paused_until):
            return
        sent = self.now()
        patience = max(STATUS_S, self._voter_s)
        self._status_due = sent + (_RESTING_WAIT_S if self._is_resting else patience)
        try:
            status = convert(await self._ask(AgentStatus(), patience), VoterStatus)
        except (ReplicaError, StoreError, ValidationError) as error:
            logger.debug("no voter reported the members: %s", error)
            self._status_paused_until = sent + VOTERS_S
            return
        if self._voters.status is None or status.is_large != self._voters.is_large:
            self.system.publish(FleetSize(status.is_large))
        self._voters.status = status
        self._voters.is_large = status.is_large
        if status.is_large and not self._probed:
            self._probe()
        self._stream.note_progress(status.stream, sent)
        if not self._has_failed_over:
            self._status_due = self.now() + VOTERS_S - POLL_S / 2  # the nearest poll
        members = servers(status.voters, status.learners)
        voters = {m: status.info[m].address for m in members if m in status.info and status.info[m].address}
        if voters and voters != self._voters.addresses:
            self._voters.addresses = voters
            self._ports.net.set_peers(voters)
            if self._voters.asked not in voters:
                self._choose()
        await self._relieve_leader()
        if is_comparison_due(status, self._ports.rng.below):
            await self._even_out(status)

    async def _even_out(self, own: VoterStatus) -> None:
        """Perhaps move to a follower that serves fewer agents, such as one that has rebooted."""
        followers = sorted(set(self._voters.addresses) - {own.id, own.leader})
        others = [await self._status_of(voter, VOTER_S) for voter in followers]
        watches = len(self._follows) + _SPARE_WATCHES
        emptier = emptier_follower(own, filter(None, others), watches, self._ports.rng.below)
        if emptier in self._voters.addresses and self._voters.asked == own.id:
            self._voters.asked = emptier
            self._move_watches()

    async def _relieve_leader(self) -> None:
        """Move from the leader to a follower, if the lease rests and the followers show that they can serve."""
        leader = self._voters.status
        if not self._is_resting or not isinstance(leader, VoterStatus) or self.now() < self._next_relief_at:
            return
        if not leader.id == leader.leader == self._voters.asked:
            return
        self._next_relief_at = self.now() + _SEARCH_S
        others = [await self._status_of(voter, VOTER_S) for voter in sorted(set(self._voters.addresses) - {leader.id})]
        followers = relieving_followers(leader, filter(None, others), len(self._follows) + _SPARE_WATCHES)
        if followers and self._is_resting and self._voters.asked == leader.id:
            self._voters.asked = followers[self._ports.rng.below(len(followers))]
            self._move_watches()

    async def _status_of(self, voter: str, seconds: float) -> VoterStatus | None:
        """Ask a voter without choosing it.  Return None if it does not answer in time."""
        try:
            return convert(await self.ask(self._router.ref(voter, "desk"), AgentStatus(), seconds), VoterStatus)
        except Exception as error:
            report_if_defect(error)
            logger.debug("no status from voter %s: %s", voter, error)
            return None

    # -- messages of the Raft peer -----------------------------------------------------------------

    @handles(Propose)
    async def _on_propose(self, message: Propose) -> Any:
        if message.term:
            raise ReplicaError(NO_LEADER, "this machine is not a voter, so it cannot be the leader")
        command = AgentPropose(message.command, int(message.timeout * 1000))
        sent = self.now()
        result = await self._ask(command, message.timeout, may_repeat=False)
        if self.now() - sent < VOTER_S:  # the voters have recovered, and a claimed unit may need its secrets now
            self._read_pause_s = 0.0
        return result

    @handles(LeaseRests)
    def _on_lease_rests(self, message: LeaseRests) -> None:
        """Without a fence to beat, it is better to wait for a slow voter than to move all watches to another."""
        self._is_resting = message.is_resting
        self._voter_s = _RESTING_S if message.is_resting else VOTER_S
        self.start_task(self._relieve_leader())

    @handles(KeepAlive)
    async def _on_keep_alive(self, message: KeepAlive) -> dict[str, int]:
        patience = VOTER_S_MAX if self._is_resting else self._lease_s * RENEW_SHARE
        late_at = self.now() + self._lease_s * _LATE_SHARE
        roll_call = self.after(late_at - self.now(), self._call_roll)
        milliseconds: dict[str, int] = await self._ask(message, patience)
        roll_call.cancel()
        if self.now() < late_at:
            self._roll_call.end()
        self._lease_s = max(milliseconds.values(), default=0) / 1000 or self._lease_s
        return milliseconds

    @handles(TimeToLive)
    async def _on_time_to_live(self, message: TimeToLive) -> Any:
        return await self._ask(message, 2.0)

    @handles(Status)
    async def _on_status(self, _: Status) -> ReplicaStatus:
        status = convert(await self._ask(AgentStatus(), 3.0), ReplicaStatus)
        return replace(status, id=self.machine, role="agent")

    @handles(Range)
    async def _on_range(self, message: Range) -> tuple[int, list[tuple[bytes, Item | None]]]:
        """Always linearizable: there is no copy here that could be older."""
        can_join = is_shared(message.key) and not message.revision and not is_urgent_read(self.machine, message.key)
        if can_join and self._voters.is_large and (reading := await self._batches.read((message.key, message.end))):
            revision, items = reading
            return revision, items[: message.limit or None]
        found: list[tuple[bytes, Item | None]] = []
        key = message.key
        revision = message.revision
        more = True
        while more and not (message.limit and len(found) >= message.limit):
            answer = await self._read_in_turn(AgentRange(key, message.end, revision))
            try:
                revision, items, more = answer
                found += map(unpacked, items)
            except (TypeError, ValueError) as error:
                raise ReplicaError(CORRUPT, f"a voter's answer cannot be read: {error}") from None
            key = found[-1][0] + b"\0" if found else key
        return revision, found[: message.limit or None]

    async def _read_in_turn(self, request: AgentRange) -> Any:
        """In a large fleet, only urgent reads do not wait for a place in the window."""
        if not self._voters.is_large or is_urgent_read(self.machine, request.key):
            return await self._read(request)
        await self._reads.enter(self.now() + _READ_S)
        try:
            return await self._read(request)
        finally:
            self._reads.leave()

    async def _read(self, request: AgentRange | AgentReads) -> Any:
        """After an unanswered read, an agent whose lease rests tries one at a time, with exponential backoff.

        Even a refusal costs a voter time, so the retries of a large fleet would keep it behind.
        """
        until = self.now() + _READ_S
        while self._read_pause_s and self._is_resting and self.now() < self._next_read_at:
            if self.now() >= until:
                raise ReplicaError(NO_LEADER, "no voter has answered the last read of this machine; try again later")
            await self.sleep(VOTER_S)
        if pause_s := self._read_pause_s:
            self._next_read_at = self.now() + _RESTING_WAIT_S
        try:
            answer = await self._ask(request, _READ_S)
        except (ReplicaError, StoreError) as error:
            is_late = error.code in _LATE
            self._read_pause_s = min(2 * pause_s or _READ_PAUSE_S, _READ_PAUSE_S_MAX) if is_late else 0.0
            self._next_read_at = self.now() + self._read_pause_s * (50 + self._ports.rng.below(51)) / 100
            raise
        self._read_pause_s = 0.0
        return answer

    @handles(Query)
    def _on_query(self, _: Query) -> Any:
        raise ReplicaError(NO_LEADER, "this machine is not a voter, so it has no copy of the store")

    @handles(TransferLeadership)
    def _on_transfer(self, _: TransferLeadership) -> None:
        """An agent never leads."""

    # -- watches ---------------------------------------------------------------------------------

    @handles(Watch)
    def _on_watch(self, message: Watch) -> Promise:
        """The answer waits until a voter has accepted the watch."""
        if not message.start:
            raise ReplicaError(NO_LEADER, "a watch on a machine that is not a voter needs a start revision")
        answer = Promise()
        self._stream.add(self._follows.open(message, answer))
        return answer

    @handles(Unwatch)
    def _on_unwatch(self, message: Unwatch) -> None:
        if self._follows.pop(message.watch, None) is not None:
            self._stream.drop(message.watch)

    def _on_watch_refused(self, code: str) -> None:
        if code == WATCHES_MAX and self.now() >= self._next_search_at:
            self._next_search_at = self.now() + _SEARCH_S
            self.start_task(self._leave_full_voter())

    async def _leave_full_voter(self) -> None:
        """Move to a voter that has room.  Another full one would also refuse the watches that are served now."""
        full = self._voters.asked
        others = sorted(set(self._voters.addresses) - {full})
        while others:
            voter = others.pop(self._ports.rng.below(len(others)))
            status = await self._status_of(voter, STATUS_S)
            if self._voters.asked != full:
                return
            if status is not None and status.leader and status.watch_room >= len(self._follows) + _SPARE_WATCHES:
                logger.info("voter %s serves no more watches; changing to %s", full, voter)
                self._voters.asked = voter
                self._move_watches()
                return
