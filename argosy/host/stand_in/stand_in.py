"""The stand-in: sends and answers heartbeats and lease renewals while the host's actors are behind.

It is no actor.  It runs on another thread, in the middle of whatever the event loop does, and the caller ensures that
only one thread runs it at a time.  So it only reads single attributes of the actors' views, and changes nothing but
through methods that say that another thread may call them.  It takes no frame away: the actors get each one, too, and
their late answers are ignored like any duplicate.  It never votes, appends, commits, grants or revokes.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from functools import partial

from actors.agent.agent import Voters
from actors.agent.own_keys import has_lease, is_known
from actors.local.lease import MachineLease
from actors.replica.handover import ALL_RECEIVED
from actors.replica.state import Replica
from argosy_core.rules.cluster.leases import KEEP_ALIVE_S, KEEP_ALIVE_SHARE
from argosy_core.store.leases import LeaseKeeper
from argosy_core.store.protocol import EXTERNAL
from argosy_core.store.raft import Kind, Message
from transport.router import agent_sender

from ..store_actors import HostActors
from . import frames
from .frames import Answer, Request, Send, Ttls
from .leading import Leading, renews_machines
from .renewals import Forwarder, Renewal

#: Seconds between two calls of :meth:`StandIn.tick`.
TICK_S = 0.05
#: Seconds by which an actor's regular work may be late, and messages that may wait that long for the agent server.
LATE_S = 0.15
BACKLOG_MAX = 200
#: Seconds for which the stand-in continues after the actors have caught up.
LINGER_S = 0.5
#: Seconds after which an actor that is late counts as hung: the stand-in stops, and the lease runs out.
HUNG_S = 15.0
#: Renewals of other machines that are taken in one tick.
RENEWALS_MAX = 5_000
_AGENT = agent_sender("")


class StandIn:
    """Keeps the lease of a busy machine, the term of a busy leader, and the leases that depend on a busy voter."""

    def __init__(self, actors: HostActors, send: Send, now: Callable[[], float]) -> None:
        """``now``: the clock of the actors."""
        self.is_hung = False
        self._actors = actors
        self._send = send
        self._now = now
        self._leading = Leading(send)
        self._forwarder = Forwarder(send, now())
        self._waiting: list[Renewal] = []
        self._until = self._renewed_at = -math.inf
        self._short_queue_at = now()  # when few messages last waited for the agent server
        self._leader = (0, "")  # term and sender of the newest heartbeat
        self._is_unanswered = False  # the last renewal of this machine's lease
        self._failovers = 0
        self._progress = (0.0, 0, 0)  # at the last tick: when the Raft peer had run, and the sizes of its store
        self._applied_at = -math.inf  # when the store last changed within one run of the peer

    def _late_s(self) -> float:
        """By how much the regular work of the Raft peer or of the machine's lease is overdue."""
        now = self._now()
        late = 0.0
        replica = self._replica()
        lease = self._lease()
        if replica is not None:
            late = now - replica.pumped_at - replica.tick_s
        if lease is not None and (lease.held or lease.pending):
            late = max(late, now - lease.kept_at - KEEP_ALIVE_S)
        return late

    @property
    def is_alone(self) -> bool:
        """Whether the Raft peer ticks rarely because no other machine depends on it, so that others may rest, too."""
        replica = self._replica()
        return replica is not None and replica.tick_s > replica.settings.tick_s

    def tick(self) -> bool:
        """Do what is due; whether the stand-in is active, and needs the frames that arrive."""
        now = self._now()
        late = self._late_s()
        desk = self._actors.desk
        if desk is None or len(desk.actor_inbox.user) <= BACKLOG_MAX:
            self._short_queue_at = now
        if max(late, now - self._short_queue_at) > LATE_S:
            self._until = now + LINGER_S
        renewals = self._waiting
        self._waiting = []
        if self._is_hung(late, now) or now >= self._until:
            self._leading.rest()
            # answers are not seen any more
            self._failovers = 0
            self._is_unanswered = False
            return False
        renewals += self._own_renewal(now)
        view = self._actors.raft.view
        if isinstance(view, Voters):
            self._ask_voter(view, renewals, now)
        elif (replica := self._replica()) is not None:
            self._lead_or_forward(replica, renewals, now)
        return True

    def _is_hung(self, late: float, now: float) -> bool:
        """A Raft peer that applies one entry, such as the deletion of millions of keys, does not hang."""
        replica = self._replica()
        if replica is not None:
            before = self._progress
            self._progress = (replica.pumped_at, len(replica.store.live), len(replica.store.history))
            if late > LATE_S and before[0] == self._progress[0] and before != self._progress:
                self._applied_at = now
        self.is_hung = late > HUNG_S and now - self._applied_at > HUNG_S
        return self.is_hung

    def _replica(self) -> Replica | None:
        """The view of the Raft peer's current incarnation; an earlier one may be behind in its term."""
        view = self._actors.raft.view
        return view if isinstance(view, Replica) and view.is_up else None

    def _lease(self) -> MachineLease | None:
        return self._actors.machine.view if self._actors.machine is not None else None

    # -- renewing ------------------------------------------------------------------------------

    def _own_renewal(self, now: float) -> list[Renewal]:
        lease = self._lease()
        if lease is None or now - self._renewed_at < lease.seconds * KEEP_ALIVE_SHARE:
            return []
        number = lease.id if lease.held else lease.pending
        if not number:
            return []

        def done(ttls: Ttls) -> None:
            self._is_unanswered = False
            if (ttl_ms := ttls[str(number)]) > 0:  # the actor deals with a lease that has ended
                lease.renewed_meanwhile(number, now, ttl_ms / 1000)

        self._failovers = self._failovers + 1 if self._is_unanswered else self._failovers
        self._renewed_at = now
        self._is_unanswered = True
        return [Renewal([number], done)]

    def _ask_voter(self, voters: Voters, renewals: list[Renewal], now: float) -> None:
        """An agent begins with its usual voter, and takes the next one after each renewal without an answer."""
        known = sorted(voters.addresses, key=lambda voter: (voter != voters.asked, voter))
        if known and renewals:
            self._forwarder.ask(known[self._failovers % len(known)], "desk", renewals, now)

    def _lead_or_forward(self, replica: Replica, renewals: list[Renewal], now: float) -> None:
        keeper = self._keeper(replica)
        if keeper is not None:
            self._leading.begin_round(replica, keeper, renewals, now)
            return
        self._leading.rest()
        _, leader = max(self._leader, (replica.raft.term, replica.raft.leader))
        if leader not in ("", replica.machine):
            self._forwarder.ask(leader, "raft", [one for one in renewals if len(one.leases) == 1], now)

    def _keeper(self, replica: Replica) -> LeaseKeeper | None:
        """The leases of this host as the leader.  An external store is reached only through the event loop."""
        keeper = replica.keeper
        is_leading = keeper is not None and replica.leads and keeper.term >= max(replica.raft.term, self._leader[0])
        return keeper if is_leading and EXTERNAL not in replica.raft.config.voters else None

    # -- frames --------------------------------------------------------------------------------

    def see(self, sender: str, frame: bytes) -> None:
        """A frame has arrived on a control link; ``sender`` as the net port names it."""
        if sender.startswith(_AGENT) and not frame.startswith(frames.AGENT_RENEWAL):
            return  # a voter that is behind has no time to decode all requests twice
        seen = frames.read(frame)
        if seen is None:
            return
        if isinstance(seen, Answer):
            self._forwarder.answered(sender, seen)
        elif (replica := self._replica()) is None:
            return
        elif isinstance(seen, Request):
            self._on_request(replica, sender, seen)
        elif seen.frm == sender and sender in replica.raft.config.everyone:
            self._on_heartbeat(replica, seen)

    def _on_heartbeat(self, replica: Replica, message: Message) -> None:
        """A peer raises its term before it votes in another: so a reply in this term is one that Raft could give."""
        if message.kind == Kind.HEARTBEAT:
            self._leader = max(self._leader, (message.term, message.frm))
        if message.term != replica.raft.term:
            return
        replica.heard[message.frm] = message.term
        if message.kind == Kind.HEARTBEAT_REPLY:
            self._leading.confirmed(replica, message, self._now())
        elif EXTERNAL not in replica.raft.config.voters:
            fields = replica.machine, message.frm, message.term, ALL_RECEIVED
            self._send(message.frm, frames.of_message(Message(Kind.HEARTBEAT_REPLY, *fields, context=message.context)))

    def _on_request(self, replica: Replica, sender: str, request: Request) -> None:
        machine = sender.removeprefix(_AGENT)
        leases = request.leases
        if sender != machine:
            is_served = (
                request.path == "desk"
                and len(leases) == 1
                and is_known(self._actors.raft, machine)
                and has_lease(replica.store, machine, leases[0], 0)
            )
        else:
            is_member = request.path == "raft" and machine in replica.raft.config.everyone
            is_served = is_member and self._keeper(replica) is not None and renews_machines(replica, leases)
        if is_served and len(self._waiting) < RENEWALS_MAX:
            self._waiting.append(Renewal(leases, partial(self._answer, machine, request.number)))

    def _answer(self, machine: str, number: int, ttls: Ttls) -> None:
        self._send(machine, frames.of_answer(Answer(number, ttls)))
