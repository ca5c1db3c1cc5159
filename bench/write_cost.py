"""The CPU time of a write on each Raft peer, in one process: ``python -m bench.write_cost [--clients N...]``.

Three peers run with their real mailboxes, frames, log records and stores.  Network, disk and clock are stand-ins that
cost next to nothing, so the figures leave out system calls, TLS and HTTP.  Every run does the same work.
"""

from __future__ import annotations

import argparse
import cProfile
import gc
import pstats
import random
import time
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any

from actors.ports import Ports
from actors.raft_peer import RaftPeer
from actors.replica.messages import Propose, Watch
from argosy_core.store import commands, snapshot
from argosy_core.store.keyspace import HISTORY_REVISIONS, OWN_PREFIX, prefix_end
from argosy_core.store.locks import SEMAPHORES
from argosy_core.store.raft import Config
from argosy_core.store.store import Store
from kernel.dispatch import MAILBOX_BUDGET, Deadlines, Pending, Runnable, Turn
from kernel.ports.protocols import DiskError, Operations
from kernel.system import System
from transport.router import Router

MEMBERS = tuple(letter * 32 for letter in "abc")
KEYS, VALUE = 1000, b"v" * 256
COMMANDS: dict[str, Callable[[str], commands.Command]] = {
    "v2": lambda path: commands.v2_set(path, VALUE, None, False, False),
    "v3": lambda path: commands.put(path.encode(), VALUE),
}
#: Some of the prefixes that a voter's own actors watch.  No write of the benchmark concerns them.
WATCHED = (*(OWN_PREFIX + name for name in b"apps/ units/ agents/ machines/ rebalance/".split()), SEMAPHORES)
#: Steps that a write takes: to the leader, to a follower, to its disk, and back.
STEPS = 4
#: Writes per second of virtual time: for each client, and at most.  Real clusters on two cores have such rates.
CLIENT_PER_S, PER_S_MAX = 1_000, 10_000


class Host:
    """A Raft peer.  This object is its dispatcher and all its ports: what it sends or writes arrives a step later."""

    may_block = False
    full = ""

    def __init__(self, name: str, hosts: dict[str, Host]) -> None:
        self.name = name
        self.now = 0.0
        self.cpu_s = 0.0
        self.arriving: list[Callable[[], None]] = []
        self._hosts = hosts
        self._random = random.Random(name)
        self._mailboxes: deque[Runnable] = deque()
        self._deadlines = Deadlines()
        self._turn = Turn()
        self.router = Router(system := System(name, {"loop": self}), self, self, name)
        self.peer = system.spawn(RaftPeer, name, Ports(self, self, self, self, None), self.router, name="raft")  # type: ignore[arg-type]

    def step(self, now: float, arrived: list[Callable[[], None]]) -> None:
        """One turn of the event loop."""
        self.now = self._turn.now = now
        begun = time.thread_time()
        for action in arrived:
            action()
        while timer := self._deadlines.take(now):
            timer()
        while self._mailboxes:
            self._mailboxes.popleft().run(MAILBOX_BUDGET, self._turn)
        self.cpu_s += time.thread_time() - begun

    def enqueue(self, mailbox: Runnable) -> None:
        self._mailboxes.append(mailbox)

    def call_later(self, delay: float, action: Callable[[], None]) -> Pending:
        return self._deadlines.add(self.now + delay, action)

    def align(self, period: float) -> float:
        """Keep the period."""
        return period

    def spare(self, action: Callable[[], None]) -> None:
        action()

    def clock(self) -> float:
        return self.now

    monotonic = wall = clock

    def below(self, n: int) -> int:
        return self._random.randrange(n)

    def token(self) -> str:
        return self._random.randbytes(16).hex()

    def send(self, machine: str, lane: int, frame: bytes) -> bool:
        other = self._hosts[machine]
        other.arriving.append(partial(other.router.receive, self.name, frame))
        return True

    def set_peers(self, addresses: dict[str, str]) -> None:
        pass

    def round_trip_s(self, machine: str) -> float:
        return 0.0

    def silent_s(self, machine: str) -> float:
        return 0.0

    def busy_bulk_links(self) -> int:
        return 0

    def stop_probing(self) -> None:
        pass

    def knock(self, address: str) -> None:
        pass

    def knocks(self) -> dict[str, bool]:
        return {}

    def listen(self, on_frame: Callable[[str, bytes], None]) -> None:
        pass

    def submit(self, operations: Operations, done: Callable[[DiskError | None], None], if_room: bool = False) -> None:
        self.arriving.append(partial(done, None))

    def read(self, name: str) -> bytes:
        config = Config(frozenset(MEMBERS), info=tuple((member, (member, member, "")) for member in MEMBERS))
        return snapshot.dump(snapshot.Meta(0, 0, config), Store())

    def list(self) -> list[str]:
        return [snapshot.file_name(0)]


class Cluster:
    """Three hosts that take their steps together, and clients of the leader that each wait for their answer."""

    def __init__(self, api: str) -> None:
        self.hosts: dict[str, Host] = {}
        self.hosts.update({name: Host(name, self.hosts) for name in MEMBERS})
        self._now = 0.0
        self._answers = self._sent = 0
        self._writes = [Propose(COMMANDS[api](f"/bench/{key:06d}"), bounded=True) for key in range(KEYS)]
        while self._now < 3:
            self._step(0.005)
        [self.leader] = [host for host in self.hosts.values() if host.peer.view.leads]
        for host in self.hosts.values():
            for prefix in WATCHED:
                host.peer.ask_back(Watch(prefix, prefix_end(prefix), 0, None), lambda watching, error: None)

    def _step(self, seconds: float) -> None:
        self._now += seconds
        arrived = [(host, host.arriving) for host in self.hosts.values()]
        for host in self.hosts.values():
            host.arriving = []
        for host, actions in arrived:
            host.step(self._now, actions)

    def _answered(self, result: Any, error: BaseException | None) -> None:
        self._answers += error is None

    def write(self, count: int, clients: int) -> tuple[float, float]:
        """Make writes; returns the CPU time of each in microseconds, on the leader and on the average follower."""
        for host in self.hosts.values():
            host.cpu_s = 0.0
        step_s = clients / min(clients * CLIENT_PER_S, PER_S_MAX) / STEPS
        end, deadline = self._sent + count, self._now + 10 + count * STEPS * step_s
        while self._answers < end:
            if self._now > deadline:
                raise RuntimeError(f"{end - self._answers} writes were not answered")
            for _ in range(min(-(-clients // STEPS), clients + self._answers - self._sent, end - self._sent)):
                write = self._writes[self._sent * 7 % KEYS]
                self.leader.arriving.append(partial(self.leader.peer.ask_back, write, self._answered))
                self._sent += 1
            self._step(step_s)
        while len({host.peer.view.store.hash for host in self.hosts.values()}) > 1:  # postponed work counts
            self._step(step_s)
        followers_s = sum(host.cpu_s for host in self.hosts.values() if host is not self.leader)
        return self.leader.cpu_s / count * 1e6, followers_s / 2 / count * 1e6


def main() -> None:
    """Print the lowest figures of several rounds: other work on the machine only adds to them."""
    parser = argparse.ArgumentParser(prog="python -m bench.write_cost", description=__doc__)
    parser.add_argument("--clients", type=int, nargs="+", default=[1, 64, 256])
    parser.add_argument("--api", choices=COMMANDS, default="v2")
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--profile", action="store_true", help="list the functions of one more round")
    options = parser.parse_args()
    gc.disable()  # a collection would scan three stores at the expense of one peer
    cluster = Cluster(options.api)
    cluster.write(HISTORY_REVISIONS + KEYS, 256)  # from now on, each write also drops a revision
    print("clients  leader  follower  all three (microseconds)")
    for clients in options.clients:
        count = 512 if clients < 8 else 2048
        rounds = [cluster.write(count, clients) for _ in range(options.rounds)]
        leader, follower = map(min, zip(*rounds, strict=True))
        print(f"{clients:7} {leader:7.1f} {follower:9.1f} {leader + 2 * follower:10.1f}")
        if options.profile:
            profile = cProfile.Profile()
            profile.runcall(cluster.write, count, clients)
            pstats.Stats(profile).sort_stats("tottime").print_stats(60)


if __name__ == "__main__":
    main()
