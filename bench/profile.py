"""Where the CPU time of a request goes: ``python -m bench.profile [--connections N] [--work put|get|quorum]``.

Run it as root in the compiled tree; it needs ``perf``.  A sample counts for the innermost compiled function on its
stack, which so includes the libraries that it calls.
"""

from __future__ import annotations

import argparse
import re
import signal
import subprocess
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from . import wrk
from .lab import QUICK, Lab
from .overhead.idle import cpu_s

#: The script of the load generator, and the query of its requests.
WORKS = {"put": ("put.lua", ""), "get": ("get.lua", ""), "quorum": ("get.lua", "?quorum=true")}
LOAD_S = 4.0
_COMPILED = re.compile(r"CPyDef_(\w+)")
_SYSTEM_CALL = re.compile(r"(?:__\w+_|k)sys_(\w+)")


@contextmanager
def recording(pids: list[int], path: Path) -> Iterator[None]:
    """Sample the stacks of processes."""
    options = ["--quiet", "--no-buildid", "--freq=1000", "--call-graph=dwarf,4096", f"--output={path}"]
    with subprocess.Popen(["perf", "record", *options, "--pid", ",".join(map(str, pids))]) as perf:
        try:
            yield
        finally:
            perf.send_signal(signal.SIGINT)


def stacks(path: Path, pid: int) -> list[list[str]]:
    """The functions of each sample, the innermost first."""
    command = ["perf", "script", "--no-inline", "--fields=ip,sym", f"--pid={pid}", f"--input={path}"]
    samples = subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip().split("\n\n")
    return [[line.split()[1] for line in sample.splitlines() if line.strip()] for sample in samples]


def owner(stack: list[str], by_function: bool) -> str:
    """The system call, or the compiled module or function, that a sample counts for."""
    is_interpreted = False
    for function in stack:
        if found := _SYSTEM_CALL.match(function):
            return f"system call {found[1]}"
        if found := _COMPILED.match(function):
            name = found[1].replace("___", ".") if by_function else found[1].partition("___")[0]
            return f"interpreted, called by {name}" if is_interpreted else name
        is_interpreted |= function == "_PyEval_EvalFrameDefault"
        if "uvloop" in function:
            break
    return "interpreted" if is_interpreted else "event loop and other libraries"


def main() -> None:
    """Measure the CPU time without the profiler, then divide it by the samples of a second run."""
    parser = argparse.ArgumentParser(prog="python -m bench.profile", description=__doc__)
    parser.add_argument("--work", choices=WORKS, default="put")
    parser.add_argument("--connections", type=int, default=64)
    parser.add_argument("--functions", action="store_true", help="list functions instead of modules")
    parser.add_argument("--lines", type=int, default=30, help="lines for each process")
    options = parser.parse_args()
    script, query = WORKS[options.work]
    with Lab(QUICK, print) as lab:
        lab.need("wrk", "perf")
        leader, pids, path = lab.argosy.leader(), lab.argosy.pids(), lab.folder / "perf.data"
        url, processes = lab.argosy.url(leader), {"leader": pids[leader], "follower": pids[leader - 1]}
        before = {pid: cpu_s(pid) for pid in pids}
        load = wrk.run(url, script, options.connections, LOAD_S, query)
        each_us = {pid: (cpu_s(pid) - before[pid]) / load.requests * 1e6 for pid in pids}
        with recording(list(processes.values()), path):
            wrk.run(url, script, options.connections, LOAD_S, query)
        print(f"{load.rate:,.0f} requests/s, p99 {load.p99_ms:.1f} ms")
        for role, pid in processes.items():
            print(f"{each_us[pid]:7.1f} us  {role}")
            samples = Counter(owner(stack, options.functions) for stack in stacks(path, pid))
            for name, count in samples.most_common(options.lines):
                print(f"{each_us[pid] * count / samples.total():7.1f}       {name}")


if __name__ == "__main__":
    main()
