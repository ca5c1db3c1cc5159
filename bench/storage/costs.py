"""What replicated storage costs: the time to enable it, a database's speed, memory and CPU time."""

from __future__ import annotations

import re
import time
from functools import partial
from pathlib import Path

from ..lab import Lab, in_turns
from ..table import Row
from ..traffic.sites import rate_row
from ..usage import cpu_s, memory_mib
from . import machines
from .sites import for_timing

ENABLE_S, MEMORY_MIB, IDLE_PERCENT, WRITTEN_MB = 30.0, 512, 3.0, 500
#: pgbench's script, and the goal.
_LOADS = {"writes": ("tpcb-like", 0.25), "warm reads": ("select-only", 0.9)}
_SERVICES = {"argosy": "postgres", "local volume": "peer"}


def enable(lab: Lab) -> list[Row]:
    """The whole command ``storage enable``."""
    taken = lab.shared(for_timing).enable_s
    return [Row("storage enable", f"{taken:.1f} s", goal=f"<= {ENABLE_S:g} s", met=taken <= ENABLE_S)]


def pgbench(lab: Lab) -> list[Row]:
    """Eight clients of pgbench, on a replicated volume and on a local one."""
    ledger, rows = lab.shared(for_timing), []

    def rate(script: str, name: str) -> float:
        said = ledger.run(_SERVICES[name], "pgbench", "-nc8", f"-b{script}", f"-T{lab.effort.heavy_s:.0f}")
        return float(re.findall(r"tps = ([\d.]+)", said)[0])

    ledger.site.ok("unit", "start", "ledger-peer")
    try:
        for service in _SERVICES.values():
            warm = "until psql -c 'select sum(abalance) from pgbench_accounts'; do sleep 1; done"
            ledger.run(service, "sh", "-c", warm)
        for load, (script, goal) in _LOADS.items():
            rates = in_turns(lab.effort.starts, _SERVICES, partial(rate, script))
            rows.append(rate_row(f"pgbench on a replicated volume: {load}", rates, "local volume", goal))
    finally:
        ledger.site.ok("unit", "unload", "ledger-peer")
    return rows


def idle(lab: Lab) -> list[Row]:
    """Memory, CPU time and writes of Ceph's servers and clients, on the machine where they need most."""
    ledger = lab.shared(for_timing)
    tidy = "for db in postgres template1; do psql -c analyze -c vacuum $db; done"  # or autovacuum would do it meanwhile
    ledger.run("postgres", "sh", "-ec", f"{tidy}; psql -c checkpoint; sync -f $PGDATA")
    seconds = 15 * lab.effort.idle_s
    time.sleep(seconds / 2)  # PostgreSQL and ext4 keep writing for a while
    groups = [machines.processes(machine, machines.STORAGE) for machine in ledger.site.machines.values()]
    before, written = list(map(cpu_s, groups)), list(map(_written, groups))
    time.sleep(seconds)
    shares = [100 * (cpu_s(group) - used) / seconds for group, used in zip(groups, before, strict=True)]
    daily = [
        (_written(group) - earlier) / seconds * 86400 / 1e6 for group, earlier in zip(groups, written, strict=True)
    ]
    return [
        Row(work, f"{max(each):.1f} {unit}", goal=f"<= {goal:g} {unit}", met=max(each) <= goal, data={unit: each})
        for work, each, goal, unit in (
            ("storage's memory on a machine", list(map(memory_mib, groups)), MEMORY_MIB, "MiB"),
            ("storage's idle CPU on a machine", shares, IDLE_PERCENT, "% of a core"),
            ("storage's idle writes on a machine", daily, WRITTEN_MB, "MB a day"),
        )
    ]


def _written(processes: list[Path]) -> int:
    return sum(int(re.findall(r"^write_bytes: (\d+)", (one / "io").read_text(), re.MULTILINE)[0]) for one in processes)
