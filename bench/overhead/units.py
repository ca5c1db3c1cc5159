"""One machine with hundreds of units: how long until all run, and what the host does then."""

from __future__ import annotations

import time
from pathlib import Path

from ..hosts import ArgosyCluster
from ..lab import Lab
from ..table import Row
from .idle import cpu_s

UNITS = 500
_START_S = 30.0
_IDLE_PERCENT = 3.0
_SLEEPER = "[Service]\nExecStart=/bin/sleep 1000000\n"
#: Seconds that the units have to start before the row is given up.
_PATIENCE_S = 200.0


def many(lab: Lab) -> list[Row]:
    """Process units on one machine, and the host process with them."""
    cluster = ArgosyCluster(lab.folder / "many", machines=1)
    try:
        cluster.start()
        cluster.submit("many@.service", _SLEEPER)
        begun = time.perf_counter()
        cluster.change("start", f"many@{{1..{UNITS}}}", seconds=_PATIENCE_S)
        taken = time.perf_counter() - begun
        [pid] = cluster.pids()
        time.sleep(3.0)  # what follows the start is no idling
        before, begun = cpu_s(pid), time.perf_counter()
        time.sleep(lab.effort.idle_s)
        share = 100 * (cpu_s(pid) - before) / (time.perf_counter() - begun)
        resident = int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * 4096
    finally:
        cluster.stop()
    return [
        Row(
            f"{UNITS} process units on one machine",
            f"all run after {taken:.1f} s; then {share:.1f} % of a core, {resident / 2**20:.0f} MiB",
            "-",
            "-",
            f"< {_START_S:g} s, < {_IDLE_PERCENT:g} %",
            taken < _START_S and share < _IDLE_PERCENT,
            data={"start_s": taken, "idle_percent": share, "resident_bytes": resident},
        )
    ]
