"""The v2 API under load, alternating with etcd's; and the ceiling that Python sets."""

from __future__ import annotations

import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPConnection
from urllib.parse import urlsplit

from bench import wrk
from bench.lab import Lab, in_turns, median, median_round
from bench.ports import free_ports
from bench.programs import ROOT, bound
from bench.table import Row
from bench.waiting import until
from bench.wrk import Load

PEER = "etcd"
#: The part of a core from which on the load generator, which has one thread, may limit the rate.
GENERATOR_BUSY = 0.8


def leaders(lab: Lab) -> dict[str, str]:
    """The client URLs of both leaders."""
    return {"argosy": lab.argosy.url(lab.argosy.leader()), PEER: lab.etcd.url(lab.etcd.leader())}


def take_turns(
    lab: Lab,
    urls: dict[str, str],
    script: str,
    connections: int,
    query: str = "",
    rounds: int = 0,
    seconds: float = 0.0,
    keys: int = wrk.KEYS,
    value_bytes: int = wrk.VALUE_BYTES,
) -> dict[str, list[Load]]:
    """Load each in turn, so many rounds; every other round begins with the other one."""
    length = seconds or lab.effort.load_s

    def load(name: str) -> Load:
        return wrk.run(urls[name], script, connections, length, query, keys, value_bytes)

    return in_turns(rounds or lab.effort.rounds, urls, load)


def compare(work: str, loads: dict[str, list[Load]], peer: str, factor: float | None, tail: float | None = None) -> Row:
    """A row of rates; it shows the round with the median ratio. The tail is the median of the p99s' ratios."""
    ours, theirs = loads["argosy"], loads[peer]
    own, other = median_round(ours, theirs, lambda load: load.rate)
    ratio = own.rate / other.rate
    slower = median([a.p99_ms / b.p99_ms for a, b in zip(ours, theirs, strict=True)])
    goals = {f">= {factor:g}x": ratio >= factor} if factor is not None else {}
    if tail is not None:
        goals[f"p99 <= {tail:g}x"] = slower <= tail
    errors = {name: sum(load.errors for load in turns) for name, turns in loads.items()}
    busy = {name: median([load.generator_s / load.seconds for load in turns]) for name, turns in loads.items()}
    notes = [f"{count} failed at {name}" for name, count in errors.items() if count]
    notes += [
        f"the load generator used {part:.0%} of a core for {name}, and may have been the limit"
        for name, part in busy.items()
        if part >= GENERATOR_BUSY
    ]
    data = {
        name: {
            "rates": [round(load.rate, 1) for load in turns],
            "p50_ms": [load.p50_ms for load in turns],
            "p99_ms": [load.p99_ms for load in turns],
            "max_ms": [load.max_ms for load in turns],
            "generator_cores": round(busy[name], 2),
        }
        for name, turns in loads.items()
    }
    return Row(
        work,
        _figure([own]),
        f"{peer} {_figure([other])}",
        f"{ratio:.2f}x, p99 {slower:.2f}x",
        ", ".join(goals) or "-",
        all(goals.values()) if goals else None,
        ", ".join(notes),
        data,
    )


def _figure(loads: list[Load]) -> str:
    return f"{median([x.rate for x in loads]):,.0f}/s, p99 {median([x.p99_ms for x in loads]):.1f} ms"


def _against_etcd(lab: Lab, work: str, script: str, connections: int, factor: float, query: str = "") -> list[Row]:
    lab.need("wrk", "etcd")
    loads = take_turns(lab, leaders(lab), script, connections, query)
    return [compare(work, loads, PEER, factor)]


def put64(lab: Lab) -> list[Row]:
    """256-byte values to 1,000 keys at the leader, everything synced."""
    return _against_etcd(lab, "v2 PUT 256 B, c=64", "put.lua", 64, 2.5)


def put256(lab: Lab) -> list[Row]:
    """The same with more clients."""
    return _against_etcd(lab, "v2 PUT 256 B, c=256", "put.lua", 256, 2.5)


def put1(lab: Lab) -> list[Row]:
    """The same with a single client: the sync decides."""
    return _against_etcd(lab, "v2 PUT 256 B, c=1", "put.lua", 1, 1.3)


def get64(lab: Lab) -> list[Row]:
    """Local reads."""
    return _against_etcd(lab, "v2 GET, c=64, local", "get.lua", 64, 2.5)


def quorum64(lab: Lab) -> list[Row]:
    """Linearizable reads."""
    return _against_etcd(lab, "v2 GET ?quorum=true, c=64", "get.lua", 64, 5.0, "?quorum=true")


@contextmanager
def _bare_server(answer: bytes) -> Iterator[str]:
    """A process that answers every GET with the same bytes and does nothing else."""
    port = free_ports(1)[0]
    process = subprocess.Popen(
        [*bound("SIGKILL"), sys.executable, "-m", "bench.store.ceiling", str(port)],
        stdin=subprocess.PIPE,
        cwd=ROOT,
        start_new_session=True,
    )
    url = f"http://127.0.0.1:{port}"

    def answers() -> bool:
        assert process.poll() is None, "the bare server has ended"
        with urllib.request.urlopen(url, timeout=2) as reply:
            return bool(reply.status == 200)

    try:
        assert process.stdin is not None
        process.stdin.write(answer)
        process.stdin.close()
        until("the bare server", answers)
        yield url
    finally:
        process.kill()
        process.wait(10)


def _raw_answer(host: str, path: str) -> bytes:
    """What a server answers to a client that stays connected, byte by byte."""
    connection = HTTPConnection(urlsplit(host).netloc, timeout=5)
    try:
        connection.request("GET", path)
        reply = connection.getresponse()
        head = "".join(f"{name}: {value}\r\n" for name, value in reply.getheaders())
        return f"HTTP/1.1 {reply.status} {reply.reason}\r\n{head}\r\n".encode() + reply.read()
    finally:
        connection.close()


def ceiling(lab: Lab) -> list[Row]:
    """The same GET from a bare uvloop and httptools server: as fast as Python goes."""
    lab.need("wrk")
    host = lab.argosy.url(lab.argosy.leader())
    answer = _raw_answer(host, "/v2/keys/bench/000001")
    with _bare_server(answer) as bare:
        loads = take_turns(lab, {"argosy": host, "bare": bare}, "get.lua", 64)
    row = compare("v2 GET, c=64, against a bare uvloop + httptools server", loads, "bare", None)
    row.goal = "say how close"
    return [row]
