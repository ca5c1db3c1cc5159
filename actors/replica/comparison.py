"""Compares the voters' stores from time to time, and quarantines one that differs from the majority.

Every store keeps a rolling hash over everything written to it, so one number at one revision is
enough.  A part of the Raft peer.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any

from .messages import Quarantine, StateHash
from .state import Replica, Runtime

logger = logging.getLogger("argosy.raft")

#: Seconds between two comparisons, and seconds that one voter has to answer.
COMPARE_S = 10.0
ANSWER_S = 2.0


class Comparison:
    """Compares the hash of the leader's store with those of the other hosts."""

    def __init__(self, replica: Replica, runtime: Runtime, quarantine: Callable[[int], None]) -> None:
        """``quarantine(revision)`` quarantines this peer itself."""
        self._replica = replica
        self._runtime = runtime
        self._quarantine = quarantine
        self.done = 0

    async def compare(self) -> None:
        """Ask every voter for its hash, and act on the differences.  Leader only."""
        replica = self._replica
        runtime = self._runtime
        others = sorted(replica.raft.config.hosts - {replica.machine})
        if not replica.leads or not others or replica.quarantine:
            return
        answers = await runtime.ask_all([(runtime.peer(member), StateHash()) for member in others], ANSWER_S)
        self.done += 1
        verdicts = [self._has_same_hash(answer) for answer in answers]
        agreeing = 1 + verdicts.count(True)
        different = {member: answers[i][0] for i, member in enumerate(others) if verdicts[i] is False}
        if not different:
            return
        if agreeing > len(different):
            for member, revision in different.items():
                logger.error("the store of %s differs from the others' at revision %d", member, revision)
                runtime.peer(member).tell(Quarantine(revision))
        elif len(different) > agreeing:
            self._quarantine(min(different.values()))
        else:
            logger.error("the stores differ and no majority agrees: %s", different)

    def _has_same_hash(self, answer: Any) -> bool | None:
        """Whether a voter's hash is this peer's at the same revision; None if that is unknown."""
        if type(answer) is not list or len(answer) != 3 or not all(type(n) is int for n in answer):
            return None
        revision, digest = answer[:2]
        mine = self._replica.store.digest_at(revision)
        return None if mine is None else mine == digest
