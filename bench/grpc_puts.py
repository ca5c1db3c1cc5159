"""Writes over gRPC: Debian's ``etcdctl check perf``, 500 clients for a minute, at both leaders in turn."""

from __future__ import annotations

import os
import re
import shutil
import subprocess

from bench.v2_api import PEER, leaders

from .lab import Lab, in_turns, median
from .table import Row

#: What etcdctl calls 500 clients that try 8,000 writes a second, and how long it takes.
LOAD, CHECK_S_MAX = "l", 120.0
#: Of etcd's rate.
RATE_GOAL = 1.5


def _check(url: str) -> tuple[float, float]:
    """(writes a second, the slowest in ms)."""
    program = next(path for path in ("/usr/bin/etcdctl", shutil.which("etcdctl")) if path and os.access(path, os.X_OK))
    done = subprocess.run(
        [program, "--endpoints", url, "check", "perf", "--load", LOAD],
        env={**os.environ, "ETCDCTL_API": "3"},
        capture_output=True,
        text=True,
        timeout=CHECK_S_MAX,
        check=False,
    )
    rate = re.search(r"Throughput (?:is|too low:) (\d+) writes/s", done.stdout)
    slowest = re.search(r"[Ss]lowest request took (?:too long: )?([\d.]+)s", done.stdout)
    if rate is None or slowest is None:
        raise RuntimeError(f"etcdctl check perf said {done.stdout[-300:]!r}{done.stderr[-300:]!r}")
    return float(rate[1]), float(slowest[1]) * 1000


def puts(lab: Lab) -> list[Row]:
    """Writes over gRPC at the leader."""
    lab.need("etcd", "etcdctl")
    rounds = lab.effort.checks
    lab.say(f"etcdctl check perf, {2 * rounds} minutes")
    checks = in_turns(rounds, ("argosy", PEER), lambda name: _check(leaders(lab)[name]))
    ours, theirs = checks["argosy"], checks[PEER]
    ratio = median([a[0] / b[0] for a, b in zip(ours, theirs, strict=True)])
    return [
        Row(
            "v3 Put over gRPC, 500 clients (etcdctl check perf)",
            _figure(ours),
            f"{PEER} {_figure(theirs)}",
            f"{ratio:.2f}x",
            f">= {RATE_GOAL:g}x",
            ratio >= RATE_GOAL,
            data={
                name: {"rates": [c[0] for c in done], "slowest_ms": [c[1] for c in done]}
                for name, done in checks.items()
            },
        )
    ]


def _figure(checks: list[tuple[float, float]]) -> str:
    return f"{median([rate for rate, _ in checks]):,.0f}/s, slowest {max(slowest for _, slowest in checks):.0f} ms"
