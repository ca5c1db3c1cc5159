"""What it costs a host to measure its units."""

from __future__ import annotations

import time

from ..hosts import ArgosyCluster
from ..lab import Lab
from ..table import Row
from .idle import cpu_s

UNITS, _GOAL_PERCENT = 200, 2.0
#: Two processes and no control group: the host reads each process.
_UNIT = "[Service]\nExecStart=/bin/sh -c '/bin/sleep 1000000; true'\n"
#: Units that start at once, and the seconds that they have for it.
_BATCH, _PATIENCE_S = 20, 200.0
#: Seconds until every unit has been sampled twice, and seconds measured: a minute includes one write of each series.
_SETTLE_S, _MEASURE_S = 15.0, 60.0


def collecting(lab: Lab) -> list[Row]:
    """The CPU time of a host process that measures 200 units."""
    cluster = ArgosyCluster(lab.folder / "figures", machines=1)
    try:
        cluster.start()
        cluster.submit("measured@.service", _UNIT)
        for first in range(1, UNITS, _BATCH):
            cluster.change("start", f"measured@{{{first}..{first + _BATCH - 1}}}", seconds=_PATIENCE_S)
        [pid] = cluster.pids()
        time.sleep(_SETTLE_S)
        before, begun = cpu_s(pid), time.perf_counter()
        time.sleep(_MEASURE_S)
        share = 100 * (cpu_s(pid) - before) / (time.perf_counter() - begun)
        seen = sum(row["cpu"] is not None and bool(row["memory_bytes"]) for row in cluster.ask("unit.list"))
    finally:
        cluster.stop()
    return [
        Row(
            f"figures of {UNITS} units",
            f"the whole host uses {share:.2f} % of a core; {seen} units have figures",
            goal=f"< {_GOAL_PERCENT:g} %",
            met=share < _GOAL_PERCENT and seen == UNITS,
            data={"percent": share, "units_seen": seen},
        )
    ]
