"""A normal client with and without hostile ones on the same ports."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from urllib.parse import urlsplit

from argosy.cli.provision import local_cluster
from bench.store.v2_api import compare

from .. import wrk
from ..lab import Lab
from ..programs import ROOT, bound
from ..table import Row

CONNECTIONS, TAIL_GOAL = 8, 2.0


@contextmanager
def _attacks(url: str, is_yielding: bool) -> Iterator[None]:
    """All of them against one host, from a session with the priority of the others, or with the lowest."""
    http = urlsplit(url).port
    assert http is not None
    command = [
        sys.executable,
        "-m",
        "bench.store.attack_child",
        str(http),
        str(http - local_cluster.HTTP + local_cluster.TRANSPORT),
        *(["--yielding"] if is_yielding else []),
    ]
    process = subprocess.Popen([*bound("SIGKILL"), *command], stdout=subprocess.PIPE, cwd=ROOT, start_new_session=True)
    try:
        assert process.stdout is not None
        if not process.stdout.readline():
            raise OSError("the hostile clients have ended")
        yield
        if process.poll() is not None:
            raise OSError("the hostile clients have ended")
    finally:
        process.kill()
        process.wait(10)


def _put(url: str, seconds: float) -> wrk.Load:
    """One run; one without an answer counts as one answer at its end."""
    load = wrk.run(url, "put.lua", CONNECTIONS, seconds)
    return load if load.requests else replace(load, requests=1, p99_ms=load.seconds * 1000)


def hostile(lab: Lab) -> list[Row]:
    """Writes at the leader, while others send it half requests, floods, watches and garbage."""
    lab.need("wrk")
    url = lab.argosy.url(lab.argosy.leader())
    rounds, seconds = lab.effort.rounds, lab.effort.load_s
    alone = [_put(url, seconds) for _ in range(rounds)]  # first: the host works on what attacks leave for a while
    rows = []
    for priority, is_yielding, goal in (("equal", False, TAIL_GOAL), ("the lowest", True, None)):
        with _attacks(url, is_yielding):
            beside = [_put(url, seconds) for _ in range(rounds)]
        work = f"v2 PUT 256 B, c={CONNECTIONS}, beside hostile clients of {priority} priority"
        row = compare(work, {"argosy": beside, "alone": alone}, "alone", None, goal)
        if silent := sum(load.requests == 1 for load in beside):
            row.met, row.note = False, f"hardly any answer in {silent} of {rounds} runs"
        rows.append(row)
    return rows
