"""One of three peers that write to a replicated dict from their own process.

usage: python -m bench.store.dict_child pysyncobj OWN OTHER...    (each HOST:PORT; the library's defaults)
       python -m bench.store.dict_child argosy HOME               (the directory of a host)

Reads a line of JSON, answers with one: ``{}`` for who leads, or what to load.
"""

from __future__ import annotations

import json
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from pykka import ActorRegistry
from pysyncobj import FAIL_REASON, SyncObj  # type: ignore[import-untyped]
from pysyncobj.batteries import ReplDict  # type: ignore[import-untyped]

from actors.raft_peer import RaftPeer
from actors.replica.messages import Propose
from argosy.host import process as host_process
from argosy.host.config import load
from argosy_core.store import commands

from ..lab import percentile
from ..waiting import until

#: Seconds after the end for what is still in flight.
_PATIENCE_S = 20.0


class Writes:
    """Keeps so many sets in flight; each callback starts the next."""

    def __init__(self, target: Any, in_flight: int, keys: int, value: str) -> None:
        self._target = target
        self._in_flight = in_flight
        self._keys = keys
        self._value = value
        self._end = 0.0
        self._next = 0
        self._open = 0
        self._failed = 0
        self._taken: list[float] = []
        self._in_time = 0
        self._lock = threading.Lock()
        self._over = threading.Event()

    def run(self, seconds: float) -> dict[str, float]:
        """What a run of wrk says."""
        self._end = time.perf_counter() + seconds
        self._open = self._in_flight
        for _ in range(self._in_flight):
            self._one()
        assert self._over.wait(seconds + _PATIENCE_S), f"{self._open} sets were never answered"
        taken = self._taken
        return {
            "requests": self._in_time,
            "seconds": seconds,
            "p50_ms": 1000 * percentile(taken, 0.5),
            "p99_ms": 1000 * percentile(taken, 0.99),
            "max_ms": 1000 * max(taken),
            "status_errors": self._failed,
            "socket_errors": 0,
        }

    def _one(self) -> None:
        begun = time.perf_counter()
        with self._lock:
            self._next += 1
            key = f"bench/{self._next % self._keys:06d}"

        def done(_: object, error: int) -> None:
            now = time.perf_counter()
            if error != FAIL_REASON.SUCCESS:
                self._failed += 1
            else:
                self._taken.append(now - begun)
                self._in_time += now <= self._end
            if now < self._end:
                self._one()
                return
            self._open -= 1
            if not self._open:
                self._over.set()

        self._target.set(key, self._value, callback=done)


class StoreDict:
    """Argosy's store with the interface of ``ReplDict``: a set is a message to this host's Raft peer."""

    def __init__(self, peer: Any) -> None:
        self._peer = peer

    def set(self, key: str, value: str, callback: Callable[[object, int], None]) -> None:
        """Write a key; the callback follows once a majority has it on disk."""

        def done(result: object, error: BaseException | None) -> None:
            callback(result, FAIL_REASON.SUCCESS if error is None else FAIL_REASON.REQUEST_DENIED)

        self._peer.ask_back(Propose(commands.put(key.encode(), value.encode()), bounded=True), done)


def serve(shared: Any, is_ready: Callable[[], bool], leads: Callable[[], bool]) -> None:
    """Answer until the input ends."""
    for line in sys.stdin:
        wanted = json.loads(line)
        if wanted:
            value = "v" * wanted["value_bytes"]
            answer = Writes(shared, wanted["in_flight"], wanted["keys"], value).run(wanted["seconds"])
        else:
            answer = {"ready": is_ready(), "leads": leads()}
        print(json.dumps(answer), flush=True)


def _serve_store() -> None:
    [peer] = until("the Raft peer", lambda: ActorRegistry.get_by_class(RaftPeer))
    until("a current replica", lambda: peer.view.is_current)
    serve(StoreDict(peer), lambda: True, lambda: peer.view.leads)


def main(system: str, own: str, *others: str) -> int:
    """The command."""
    if system == "argosy":
        threading.Thread(target=_serve_store, daemon=True).start()
        return host_process.run(load(str(Path(own) / "host.toml"), {}))
    shared = ReplDict()
    peer = SyncObj(own, others, consumers=[shared])
    serve(shared, peer.isReady, peer._isLeader)
    return 0


if __name__ == "__main__":
    raise SystemExit(main(*sys.argv[1:]))
