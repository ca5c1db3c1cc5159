"""Whether this machine is healthy, and whether something on it forbids a reboot."""

from __future__ import annotations

from argosy_core.rules.workloads import Probe, Processes
from kernel.actor import Ref
from kernel.defects import report_if_defect
from kernel.turns import Turns

from ..replica.messages import ReplicaStatus, Status

#: The timeout of one check, in seconds.
CHECK_S = 10.0
#: Committed entries of the log that a healthy store may still have to apply.
BEHIND_MAX = 1000


class Health:
    """The result of the last checks."""

    def __init__(self, turns: Turns, processes: Processes, raft_ref: Ref) -> None:
        self._turns = turns
        self._processes = processes
        self._raft_ref = raft_ref
        self.unwell = "it has just started"
        self.well_for = 0.0  # seconds, up to the start of the last check
        self._well_since: float | None = None
        self.leads = False  # whether this machine's Raft peer leads others
        self._blocker = ""
        self._blockers: list[tuple[str, str]] = []  # the checks that ``_blocker`` is the result of

    def blocker(self, checks: list[tuple[str, str]]) -> str:
        """Why this machine may not reboot, according to these checks of the policy."""
        return self._blocker if checks == self._blockers else "the policy's blockers were not checked yet"

    async def check(self, has_lease: bool, commands: list[str], blockers: list[tuple[str, str]]) -> None:
        """Check the store, the machine's lease, the commands of the running image, and the policy's blockers."""
        began = self._turns.now()
        self.unwell = await self._store_problem()
        if not self.unwell and not has_lease:
            self.unwell = "the machine does not hold its lease"
        if not self.unwell:
            self.unwell = await self._first_failure([("exec", command) for command in commands])
        if self.unwell:
            self._well_since = None
            self.well_for = 0.0
        else:
            self._well_since = began if self._well_since is None else self._well_since
            self.well_for = began - self._well_since
        self._blocker = await self._first_failure(blockers)
        self._blockers = blockers

    async def _store_problem(self) -> str:
        try:
            status: ReplicaStatus = await self._turns.ask(self._raft_ref, Status(), 6.0)
        except Exception as error:
            report_if_defect(error)
            return f"the store does not answer: {error}"
        self.leads = status.leader == status.id and len(status.voters) > 1
        if not status.leader:
            return "the store has no leader"
        if status.commit_index - status.applied_index > BEHIND_MAX:
            return "the store has not caught up"
        return ""

    async def _first_failure(self, checks: list[tuple[str, str]]) -> str:
        """The message of the first check, (kind, target), that fails."""
        for kind, target in checks:
            is_good, detail = await self._probe(kind, target)
            if not is_good:
                prefix = {"exec": f"{target.rpartition('/')[2]}: ", "users": "logged in: "}.get(kind, "")
                return prefix + detail
        return ""

    async def _probe(self, kind: str, target: str) -> tuple[bool, str]:
        result: tuple[bool, str] = await self._turns.outcome(
            lambda done: self._processes.probe(
                Probe(kind, target, {"PATH": "/usr/bin:/bin"}, CHECK_S),
                lambda is_good, detail: done((is_good, detail), None),
            )
        )
        return result
