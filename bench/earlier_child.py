"""Measures one round of a trial whenever ``earlier`` names it. It imports the benchmarks of the version under test."""

from __future__ import annotations

import os
import re
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from multiprocessing.connection import Connection

from bench.deploy.daily import failover
from bench.lab import BRIEF, Lab
from bench.storage import machines, pauses
from bench.storage.sites import for_timing
from bench.swarm import swarm_on


def writes(lab: Lab) -> dict[str, float]:
    """The writes of the row ``storage-pgbench``."""

    def rate(service: str) -> float:
        ledger.run(service, "sh", "-c", "until psql -c 'select sum(abalance) from pgbench_accounts'; do sleep 1; done")
        said = ledger.run(service, "pgbench", "-nc8", f"-T{lab.effort.heavy_s:.0f}")
        return float(re.findall(r"tps = ([\d.]+)", said)[0])

    ledger = lab.shared(for_timing)
    ledger.site.ok("unit", "start", "ledger-peer")
    replicated = rate("postgres")
    local = rate("peer")
    return {
        "writes a second on a replicated volume": replicated,
        "writes a second on a local volume": local,
        "their ratio": replicated / local,
        "load average after the writes": os.getloadavg()[0],
    }


def database_failover(lab: Lab) -> dict[str, float]:
    """The power cut under pgbench of the row ``storage-power``."""
    ledger = lab.shared(for_timing)
    with pauses._writing(ledger) as writers:
        load = f"pgbench -nc8 -T9999 >/dev/null 2>&1 & sleep {lab.effort.idle_s:.0f}; kill -0 $!"
        ledger.run("postgres", "sh", "-c", load)
        home = ledger.home("postgres")
        writers.await_progress()
        begun = time.monotonic()
        with machines.without_power(ledger.site, home):
            time.sleep(1.0)  # until the fault has taken hold
            writers.await_progress()
            seconds = writers.pause("postgres", begun)
            load_average = os.getloadavg()[0]
        ledger.await_health()
    return {"seconds until PostgreSQL commits again": seconds, "load average at that commit": load_average}


def web_failover(lab: Lab) -> dict[str, float]:
    """A power cut of the row ``deploy-daily-failover``."""
    return lab.shared(_web_services)()


@contextmanager
def _web_services(lab: Lab) -> Iterator[Callable[[], dict[str, float]]]:
    def cut_power() -> dict[str, float]:
        victim, survivor = workers
        seen = failover._cut_power(site, deployments, victim, survivor)
        figures = {f"seconds until Django answers: {name}": one.down_s for name, one in seen.items()}
        figures["load average at the last answer"] = os.getloadavg()[0]
        site.power_on(victim)
        failover._await_spare(site, victim)
        workers.reverse()
        return figures

    workers = list(failover._WORKERS)
    with failover.with_workstation(lab, len(workers)) as site, swarm_on(site):
        deployments = failover._deploy(site)
        failover._await_spare(site, workers[1])
        yield cut_power


def main() -> None:
    """Serve the parent until it closes the connection."""
    trials = {trial.__name__: trial for trial in (writes, database_failover, web_failover)}
    with Connection(int(sys.argv[1])) as parent, Lab(BRIEF, print) as lab, suppress(EOFError, BrokenPipeError):
        while True:
            parent.send(trials[parent.recv()](lab))


if __name__ == "__main__":
    main()
