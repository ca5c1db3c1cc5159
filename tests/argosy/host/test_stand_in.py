"""The stand-in's renewals of its own machine's lease; ``tests/sim/scheduling/test_busy_hosts.py`` has whole clusters."""

from __future__ import annotations

import threading
from collections.abc import Callable, Coroutine
from contextlib import suppress
from types import SimpleNamespace
from typing import Any

from actors.agent.agent import Voters
from actors.local.lease import KILL_SHARE, LEASE_S, RESTART_S, MachineLease
from argosy.host.stand_in import frames
from argosy.host.stand_in.stand_in import LINGER_S, StandIn


class Agent:
    """A machine without a vote that holds lease 7, and usually asks m2."""

    def __init__(self, now: float = 100.0) -> None:
        self.now = now
        self.asked: list[tuple[str, Any]] = []
        self.kill_in: list[float] = []
        self.before_write: Callable[[], object] = lambda: None
        processes = SimpleNamespace(boot_id="b1", set_lease=self._set_lease)
        ports: Any = SimpleNamespace(processes=processes, rng=SimpleNamespace(token=lambda: "8"))
        clock: Any = SimpleNamespace(now=lambda: self.now)
        store: Any = SimpleNamespace(grant=self._commit, write=self._commit)
        identity: Any = SimpleNamespace(id="a1", name="a1", trial_from="")
        self.lease = MachineLease(clock, store, ports, identity, dict, lambda: None)  # type: ignore[arg-type]
        self.lease.id, self.lease.held = 7, True
        voters = Voters(dict.fromkeys(("m1", "m2", "m3"), ""), "m2")
        actors: Any = SimpleNamespace(raft=SimpleNamespace(view=voters), machine=SimpleNamespace(view=self.lease))
        actors.desk = None
        self.stand_in = StandIn(actors, lambda to, frame: self.asked.append((to, frames.read(frame))), clock.now)

    def _set_lease(self, stop_in: float, kill_in: float, passed: Callable[[], float]) -> None:
        self.before_write()
        self.kill_in.append(kill_in - passed())

    async def _commit(self, *_: object) -> int:
        return 1

    def fall_behind(self) -> tuple[str, int]:
        """A second passes without the actors; the voter that the stand-in asks, and the number of its request."""
        self.now += 1
        assert self.stand_in.tick()
        voter, request = self.asked.pop()
        return voter, request.number

    def answer(self, voter: str, number: int, ttl_s: float = LEASE_S) -> None:
        self.stand_in.see(voter, frames.of_answer(frames.Answer(number, {"7": int(ttl_s * 1000)})))


def _finish(coroutine: Coroutine[Any, Any, object]) -> None:
    with suppress(StopIteration):
        coroutine.send(None)


def test_the_fence_counts_from_the_request() -> None:
    agent = Agent()
    ended, renewed = agent.fall_behind(), agent.fall_behind()
    agent.now += 0.5
    agent.answer(*ended, ttl_s=0)
    agent.answer(*renewed)
    assert agent.kill_in == [LEASE_S * KILL_SHARE - 0.5]


def test_an_answer_to_the_previous_process_renews_nothing() -> None:
    """The next process continues the lease, and would count from its own, later request."""
    earlier, later = Agent(100.0), Agent(102.0)
    later.fall_behind()
    later.answer(*earlier.fall_behind())
    assert later.kill_in == []


def test_an_agent_tries_one_voter_after_the_other_and_begins_with_its_own() -> None:
    agent = Agent()
    assert [agent.fall_behind()[0] for _ in range(2)] == ["m2", "m1"]
    agent.now = agent.lease.kept_at = agent.now + LINGER_S
    assert not agent.stand_in.tick()
    assert agent.fall_behind()[0] == "m2"


def test_a_renewal_does_not_shorten_the_lease_of_a_restart() -> None:
    """The thread is interrupted before it writes, and the loop prepares a restart meanwhile."""
    agent = Agent()
    loop = threading.Thread(target=_finish, args=[agent.lease.outlast_restart({}, {}, {})])

    def interrupt() -> None:
        agent.before_write = lambda: None
        loop.start()
        loop.join(0.05)  # it has to wait for this thread

    agent.before_write = interrupt
    agent.answer(*agent.fall_behind())
    loop.join()
    assert agent.kill_in == [LEASE_S * KILL_SHARE, RESTART_S * KILL_SHARE]
