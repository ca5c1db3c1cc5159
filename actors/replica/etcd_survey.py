"""Asks all hosts about their logs before etcd gives its vote.  A part of the voter for etcd.

etcd's vote protects committed entries only as long as etcd has them.  After it was restored from a backup, only hosts
have the latest ones, and not every host does.  The rules are in ``argosy_core/store/external.py``.
"""

from __future__ import annotations

import msgspec

from argosy_core.store import external
from argosy_core.store.external import HostLog, LogRecord
from argosy_core.store.messages import Message
from kernel.actor import Actor
from transport.router import Router

from ..operator.verbs import cluster as cluster_verbs
from .messages import ReplicaStatus

#: Seconds that hosts have to answer in an ordinary failover, and when there is reason for doubt.
ANSWER_S = 0.25
PATIENT_S = 1.0
#: Seconds for which the answers stay valid: long enough for the vote that follows a pre-vote.
VALID_S = 1.0
#: Seconds for which a restarted host with a longer log has precedence.  It may be unable to reach etcd.
PRECEDENCE_S = 5.0
#: Absent hosts that a problem names.
NAMED_MAX = 3
_PROBLEM = "etcd-restored"


class Survey:
    """Collects the log positions of all hosts, and decides from them whether etcd may vote for this one."""

    def __init__(self, actor: Actor, router: Router) -> None:
        self._actor = actor
        self._router = router
        #: of the hosts that have answered, by id
        self.logs: dict[str, HostLog] = {}
        self._absent: list[str] = []  # names
        self._newest = ""  # name of the host with the newest log
        self._valid_until = 0.0
        self._yields = -1, 0.0  # etcd's term in which this host gives precedence to another one, and until when

    @property
    def is_valid(self) -> bool:
        """Whether the answers are recent."""
        return self._actor.now() < self._valid_until

    def expire(self) -> None:
        """Ask again before the next decision."""
        self._valid_until = 0.0

    async def take(self, own: ReplicaStatus, record: LogRecord) -> None:
        """Ask all other hosts."""
        others = [host for host in own.voters if host != own.id]
        questions = [(self._router.ref(host, "control"), cluster_verbs.RAFT_STATUS()) for host in others]
        is_ordinary = own.is_current and not record.is_incomplete
        answers = await self._actor.ask_all(questions, ANSWER_S if is_ordinary else PATIENT_S)
        statuses = [own, *(msgspec.convert(answer, ReplicaStatus) for answer in answers if isinstance(answer, dict))]
        self.logs = {each.id: HostLog(each.term, each.log_end, each.commit_index, each.is_current) for each in statuses}
        self._absent = sorted(own.name_of(host) for host in others if host not in self.logs)
        self._newest = own.name_of(max(self.logs, key=lambda host: (self.logs[host].end, host)))
        self._valid_until = self._actor.now() + VALID_S

    def allows(self, record: LogRecord, request: Message) -> bool:
        """Whether this host, to which etcd would give its vote, may have it."""
        ahead = [log for log in self.logs.values() if external.is_ahead(log, request)]
        if record.is_incomplete:
            self._actor.system.problems.report(
                _PROBLEM, self._waiting_for_hosts() if self._absent else "", cannot_write=True
            )
            return not self._absent and not ahead
        if all(log.is_current for log in ahead):
            return True  # they know that what they have beyond etcd's log is not committed
        if self._yields[0] != record.term:
            self._yields = record.term, self._actor.now() + PRECEDENCE_S
        return self._actor.now() >= self._yields[1]

    def leader_found(self) -> None:
        """Stop reporting absent hosts, because a leader was elected."""
        self._actor.system.problems.clear(_PROBLEM)

    def _waiting_for_hosts(self) -> str:
        absent = ", ".join(self._absent[:NAMED_MAX]) + (" and others" if len(self._absent) > NAMED_MAX else "")
        return (
            "etcd lost writes: it was restored from a backup, or its keys were deleted. The hosts write them back "
            f"as soon as all of them answer. Start {absent}. If that is impossible, stop the hosts and run "
            f"`argosy cluster recover` on {self._newest}; the last writes may then be lost"
        )
