"""How long PostgreSQL's commits pause when a machine loses power, or is drained and rebooted."""

from __future__ import annotations

import re
import time
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from datetime import datetime

from tests.real.storage.site import ceph, ceph_config

from ..lab import Lab, median
from ..table import Row
from . import machines
from .sites import Ledger, for_timing
from .writers import PROGRESS_S, Writers

LIGHT_S, SUSTAINED_S, REBOOT_S = 10.0, 20.0, 3.0
#: Seconds between two commits of each machine.
PAUSE_S = 0.1
_TIMERS = (
    "osd_heartbeat_grace osd_heartbeat_interval osd_mon_report_interval mon_lease mon_election_timeout "
    "mon_tick_interval paxos_propose_interval paxos_min_wait"
).split()
#: The lines of PostgreSQL's log that begin and end its stop, and its start.
_OWN_WORK = (
    ("received fast shutdown", "database system is shut down"),
    ("starting Postgre", "database system is ready"),
)


def power_cuts(lab: Lab) -> list[Row]:
    """A machine loses power, until PostgreSQL commits again; beside Ceph with its default timers."""
    ledger = lab.shared(for_timing)
    site, cuts = ledger.site, range(lab.effort.deployments)

    def pause(fault: AbstractContextManager[None]) -> float:
        writers.await_progress()
        begun = time.monotonic()
        with fault:
            time.sleep(1.0)  # until the fault has taken hold
            writers.await_progress()
            seconds = writers.pause("postgres", begun)
        lab.say(f"commits paused for {seconds:.1f} s")
        ledger.await_health()
        return seconds

    def cut_home(load_s: float) -> float:
        if load_s:
            ledger.run("postgres", "sh", "-c", f"pgbench -nc8 -T9999 >/dev/null 2>&1 & sleep {load_s:.0f}; kill -0 $!")
        return pause(machines.without_power(site, ledger.home("postgres")))

    def other() -> int:
        return min(site.machines.keys() - {ledger.home("postgres")})

    with _writing(ledger) as writers:
        cases = {
            "the database's machine loses power": ([cut_home(0) for _ in cuts], LIGHT_S),
            "the same under pgbench": ([cut_home(lab.effort.idle_s) for _ in cuts], SUSTAINED_S),
            "another machine loses power": ([pause(machines.without_power(site, other()))], LIGHT_S),
        }
        with _default_timers(ledger):
            peer = pause(machines.stopped(site[other()], machines.SERVERS))
    return [
        Row(
            f"{case} -> next commit",
            f"p50 {median(taken):.1f} s, max {max(taken):.1f} s",
            f"Ceph's default timers {peer:.1f} s",
            f"{median(taken) / peer:.2f}x",
            f"p50 <= {goal:g} s",
            median(taken) <= goal,
            data={"seconds": taken},
        )
        for case, (taken, goal) in cases.items()
    ]


def reboots(lab: Lab) -> list[Row]:
    """All machines are drained and rebooted in turn, under commits."""
    ledger, pauses, own = lab.shared(for_timing), {}, {}
    with _writing(ledger) as writers:
        for number, machine in ledger.site.machines.items():
            drain, moves, begun = f"drain {machine.name}", ledger.home("postgres") == number, time.monotonic()
            ledger.site.ok(f"--timeout={PROGRESS_S}", "machine", "drain", machine.name)
            writers.await_progress()
            pauses[drain], begun = writers.pause("postgres", begun), time.monotonic()
            own[drain] = (
                _stop_and_start_s(ledger.site.ok("unit", "logs", "--since=10m", "ledger-postgres")) if moves else 0
            )
            machines.reboot(ledger.site, number)
            ledger.ask("machine.undrain", number, machine=machine.name)
            ledger.await_health()
            writers.await_progress()
            pauses[f"reboot {machine.name}"] = writers.pause("postgres", begun)
    beyond = {step: seconds - own.get(step, 0) for step, seconds in pauses.items()}
    return [
        Row(
            "all machines drained and rebooted: longest pause beyond the database's stop and start",
            f"{max(beyond.values()):.1f} s",
            goal=f"<= {REBOOT_S:g} s",
            met=max(beyond.values()) <= REBOOT_S,
            note=", ".join(f"{step} {seconds:.1f} s" for step, seconds in beyond.items()),
            data={"pause_s": pauses, "stop_and_start_s": own},
        )
    ]


def _stop_and_start_s(log: str) -> float:
    def last(message: str) -> datetime:
        return datetime.fromisoformat(max(re.findall(rf"([\d-]+ [\d:.]+) \w+ \[1\] LOG: +{message}", log)))

    return sum((last(end) - last(beginning)).total_seconds() for beginning, end in _OWN_WORK)


@contextmanager
def _writing(ledger: Ledger) -> Iterator[Writers]:
    with Writers(ledger.site, ["postgres"], PAUSE_S) as writers:
        writers.await_progress()
        yield writers
    if lost := writers.lost():
        raise AssertionError(f"{len(lost)} commits were lost")


@contextmanager
def _default_timers(ledger: Ledger) -> Iterator[None]:
    site = ledger.site
    changed = ceph(site, 1, "tell", "osd.1", "config", "diff")["diff"]

    def apply(values: Mapping[str, object]) -> None:
        options = " ".join(f"--{name}={value}" for name, value in values.items())
        for daemons in ("osd.*", "mon.*"):
            site[1].ok("ceph", "-c", str(ceph_config(site, 1)), "tell", daemons, "injectargs", "--", options)

    apply({name: changed[name]["default"] for name in _TIMERS})
    try:
        yield
    finally:
        apply({name: changed[name]["final"] for name in _TIMERS})
