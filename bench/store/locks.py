"""A lock is given back: how long until the next machine in the queue knows that it holds it."""

from __future__ import annotations

import threading
import time
from typing import Any

from ..lab import Lab, percentile
from ..table import Row
from ..waiting import until

_GROUP = "bench"
_GOAL_S = 0.1


class _Waiter:
    """Acquires through one machine on a link of its own, in a thread."""

    def __init__(self, session: Any, machine: str) -> None:
        self._session = session
        self.machine = machine
        self.granted_at = 0.0
        self.answer: dict[str, Any] = {}
        self._thread = threading.Thread(target=self._run, daemon=True)

    def start(self) -> None:
        """Queue up."""
        self._thread = threading.Thread(target=self._run, daemon=True)
        self.answer = {}
        self._thread.start()

    def _run(self) -> None:
        self.answer = self._session.try_ask(
            "lock.acquire", 40.0, group=_GROUP, machine=self.machine, reason="bench", wait=30.0
        )
        self.granted_at = time.perf_counter()

    def join(self) -> int:
        """Wait for the lock; its token."""
        self._thread.join(45)
        assert self.answer.get("granted"), f"{self.machine} did not get the lock: {self.answer}"
        return int(self.answer["token"])

    def release(self, token: int) -> None:
        """Give it back."""
        self._session.try_ask("lock.release", 10.0, group=_GROUP, machine=self.machine, token=token)


def handover(lab: Lab) -> list[Row]:
    """Two machines pass one lock to and fro, each through its own host."""
    cluster = lab.argosy
    holder, waiter = _Waiter(cluster.session(0), "m1"), _Waiter(cluster.session(1), "m2")
    watcher = cluster.session(2)
    holder.start()
    token = holder.join()
    taken: list[float] = []
    for _ in range(lab.effort.handovers):
        waiter.start()

        def queued(name: str = waiter.machine) -> bool:
            (row,) = watcher.try_ask("lock.status", 5.0, group=_GROUP)
            return name in row["queue"]

        until("a machine in the queue", queued, look_s=0.002)
        begun = time.perf_counter()
        holder.release(token)
        token = waiter.join()
        taken.append(waiter.granted_at - begun)
        holder, waiter = waiter, holder
    holder.release(token)
    p50, p99 = percentile(taken, 0.5), percentile(taken, 0.99)
    return [
        Row(
            "lock released -> next machine holds it",
            f"p50 {p50 * 1000:.1f} ms, p99 {p99 * 1000:.1f} ms ({len(taken)} times)",
            "locksmith 5 s-5 min, kured 0-60 min (published)",
            "-",
            f"p99 <= {_GOAL_S:g} s",
            p99 <= _GOAL_S,
            data={"seconds": [round(t, 6) for t in taken]},
        )
    ]
