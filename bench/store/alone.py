"""One peer, run by the ``etcd`` executable, that has a past: snapshots, and starting again."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import time
import urllib.request
from contextlib import ExitStack
from pathlib import Path

from argosy_core.store.snapshot import file_index

from .. import wrk
from ..lab import Lab, MissingError, in_turns, median
from ..ports import free_ports
from ..programs import begin, flags, run_module
from ..table import Row
from ..waiting import until
from ..wrk import Load
from .past_child import NAME, key_of

#: Keys of the store of which snapshots are made, entries between them, and "never".
SNAPSHOT_KEYS, SNAPSHOT_COUNT, NEVER = 100_000, 20_000, 1_000_000_000
#: Bytes of a value that is written meanwhile: small, because 64 MiB of log ask for a snapshot as well.
_SMALL = 16
_SLOWER = 3.0
#: Goals of a start with this many keys: seconds, and bytes in memory.
RESTART_KEYS, _RESTART_S, _RESTART_BYTES = 1_000_000, 20.0, 2.5e9
#: Seconds that a past may take to make, and a start to succeed.
_MAKE_S, _START_S = 300.0, 120.0


class Alone:
    """A cluster of one."""

    def __init__(self, folder: Path, keys: int) -> None:
        self._folder = folder
        transport, client = free_ports(2)
        self._transport = f"http://127.0.0.1:{transport}"
        self.url = f"http://127.0.0.1:{client}"
        self._process: subprocess.Popen[bytes] | None = None
        past = (folder / "data", f"127.0.0.1:{transport}", self.url, keys, wrk.VALUE_BYTES)
        run_module("bench.store.past_child", *past, seconds=_MAKE_S)

    def start(self, *more: str) -> float:
        """Start it and wait until it is healthy; seconds."""
        program = Path(sys.executable).with_name("etcd")
        if not program.exists():
            raise MissingError("pip install -e . (the etcd executable of this project)")
        options = flags(
            name=NAME,
            data_dir=str(self._folder / "data"),
            listen_peer_urls=self._transport,
            initial_advertise_peer_urls=self._transport,
            listen_client_urls=self.url,
            advertise_client_urls=self.url,
        )
        begun = time.perf_counter()
        self._process = begin([str(program), *options, *more], self._folder / "alone.log")
        until("a healthy peer", self._is_healthy, _START_S)
        return time.perf_counter() - begun

    def _is_healthy(self) -> bool:
        assert self._process is not None
        assert self._process.poll() is None, "the peer has ended"
        with urllib.request.urlopen(self.url + "/health", timeout=2) as answer:
            return bool(json.load(answer)["health"] == "true")

    def holds(self, number: int) -> bool:
        """Whether a key of its past is there."""
        with urllib.request.urlopen(f"{self.url}/v2/keys{key_of(number)}", timeout=5) as answer:
            return int(json.load(answer)["node"]["value"]) == number

    def memory(self, field: str = "VmRSS") -> int:
        """Bytes that are resident, or (VmHWM) were at most."""
        assert self._process is not None
        for line in Path(f"/proc/{self._process.pid}/status").read_text().splitlines():
            if line.startswith(field + ":"):
                return int(line.split()[1]) * 1024
        raise ValueError(f"no {field}")

    def last_snapshot(self) -> int:
        """Index of the newest on disk."""
        return max(i for n in os.listdir(self._folder / "data" / "raft") if (i := file_index(n)) is not None)

    def stop(self) -> None:
        """End it."""
        if self._process is not None and self._process.poll() is None:
            self._process.kill()
            self._process.wait(10)


def snapshot(lab: Lab) -> list[Row]:
    """Writes by 64 clients while snapshots of 100,000 keys are made, and without."""
    lab.need("wrk")
    folder = lab.folder / "snapshot"
    counts = {"with": SNAPSHOT_COUNT, "without": NEVER}
    made = dict.fromkeys(counts, 0)  # turns in which there was one
    peers: dict[str, Alone] = {}
    with ExitStack() as stack:
        stack.callback(shutil.rmtree, folder, ignore_errors=True)
        for name, count in counts.items():
            peers[name] = peer = Alone(folder / name, SNAPSHOT_KEYS)
            stack.callback(peer.stop)
            peer.start("--snapshot-count", str(count))
            wrk.run(peer.url, "put.lua", 64, 1.0, value_bytes=_SMALL)

        def load(name: str) -> Load:
            before = peers[name].last_snapshot()
            done = wrk.run(peers[name].url, "put.lua", 64, lab.effort.heavy_s, value_bytes=_SMALL)
            made[name] += peers[name].last_snapshot() > before
            return done

        loads = in_turns(lab.effort.few, counts, load)
    ratio = median([a.p99_ms / b.p99_ms for a, b in zip(loads["with"], loads["without"], strict=True)])
    odd = [f"snapshots {name} in {turns} of {lab.effort.few} turns" for name, turns in made.items()]
    return [
        Row(
            f"p99 of writes, c=64, one peer, while snapshots of {SNAPSHOT_KEYS:,} keys are made",
            _tail(loads["with"]),
            f"without {_tail(loads['without'])}",
            f"p99 {ratio:.2f}x",
            f"<= {_SLOWER:g}x",
            ratio <= _SLOWER,
            ", ".join(odd),
            {
                name: {
                    "rates": [round(load.rate, 1) for load in turns],
                    "p99_ms": [x.p99_ms for x in turns],
                    "max_ms": [load.max_ms for load in turns],
                    "turns_with_snapshots": made[name],
                }
                for name, turns in loads.items()
            },
        )
    ]


def _tail(loads: list[Load]) -> str:
    p99, worst = median([x.p99_ms for x in loads]), median([x.max_ms for x in loads])
    return f"p99 {p99:.1f} ms, max {worst:.0f} ms ({median([x.rate for x in loads]):,.0f}/s)"


def restart(lab: Lab) -> list[Row]:
    """One peer started with a million keys: seconds until it is healthy, and its memory."""
    keys = lab.effort.stored
    folder = lab.folder / "restart"
    taken: list[float] = []
    resident: list[int] = []
    peak: list[int] = []
    with ExitStack() as stack:
        stack.callback(shutil.rmtree, folder, ignore_errors=True)
        lab.say(f"making a past of {keys:,} keys")
        peer = Alone(folder, keys)
        stack.callback(peer.stop)
        for _ in range(lab.effort.starts):
            taken.append(peer.start())
            resident.append(peer.memory())
            peak.append(peer.memory("VmHWM"))
            assert peer.holds(0) and peer.holds(keys - 1), "the past is not there"
            peer.stop()
    seconds, size, most = median(taken), median([*map(float, resident)]), median([*map(float, peak)])
    whole = keys >= RESTART_KEYS
    return [
        Row(
            f"one peer started with {keys:,} keys of {wrk.VALUE_BYTES} B",
            f"healthy after {seconds:.1f} s (max {max(taken):.1f}), "
            f"{size / 1e9:.2f} GB resident (peak {most / 1e9:.2f})",
            goal=f"< {_RESTART_S:g} s, < {_RESTART_BYTES / 1e9:g} GB" if whole else "-",
            met=seconds < _RESTART_S and size < _RESTART_BYTES if whole else None,
            data={"seconds": taken, "resident_bytes": resident, "peak_bytes": peak},
        )
    ]
