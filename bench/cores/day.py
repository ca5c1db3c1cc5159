"""An eventful day of a fleet with many small applications. Each step is reported as soon as it ends."""

from __future__ import annotations

import random
from collections.abc import Callable
from functools import partial

from ..fleets.hollow_apps import Size
from .hosts import Host
from .scenarios import Figures, Steps
from .sited_fleet import SitedFleet

#: Virtual seconds for which a machine stays without power, and over which the boots of several are spread.
_OFF_S = 30.0
_BOOTS_S = 60.0
#: Virtual seconds after each step, in which any lease that is no longer renewed runs out.
_AFTERMATH_S = 30.0
#: Virtual seconds between two checks of all names and routes, each of which reads every container.
_TRAFFIC_LOOK_S = 1.0


def day(fleet: SitedFleet, size: Size, starting_max: int) -> Steps:
    """Deploy applications, reboot each voter, lose the leader's site and get it back, and cut all power."""
    yield "start", _step(fleet, partial(_start, fleet, size, starting_max))
    for number, voter in enumerate(list(fleet.voters), start=1):
        yield f"reboot-{number}", _step(fleet, partial(_power_cycle, fleet, [voter]))
    site = fleet.site_of(fleet.leader)
    yield "site-lost", _step(fleet, partial(_lose, fleet, site))
    yield "site-back", _step(fleet, partial(_boot, fleet, site))
    yield "cold-start", _step(fleet, partial(_power_cycle, fleet, list(fleet.hosts)))
    yield "safety", _totals(fleet)


def _step(fleet: SitedFleet, work: Callable[[], Figures]) -> Figures:
    """Do the work, and wait until names and routes have followed. Add the figures that all steps have."""
    began = fleet.timeline.now
    starts = fleet.ledger.starts
    for voter in fleet.voters:
        voter.loop.longest_turn_s = 0.0
    figures = work()
    fleet.say(f"all containers run; names and routes are next: {figures}")
    fleet.await_traffic(_TRAFFIC_LOOK_S)
    seconds = fleet.timeline.now - began
    fleet.timeline.run(_AFTERMATH_S)
    return {
        **figures,
        "seconds": seconds,
        "starts": fleet.ledger.starts - starts,
        "longest_turn_s": max(voter.loop.longest_turn_s for voter in fleet.voters),
        **_totals(fleet),
    }


def _totals(fleet: SitedFleet) -> Figures:
    """Return the counts since the day began."""
    return {
        "lapses": fleet.lapses(),
        "stops": fleet.stops,
        "fenced_stops": fleet.fenced_stops,
        "doubled": fleet.ledger.doubled,
        "term": fleet.leader.replica.raft.term,
        "alerts": fleet.alerts,
        "scrapes": fleet.scrapes,
    }


def _start(fleet: SitedFleet, size: Size, starting_max: int) -> Figures:
    fleet.deploy(size.divided(), starting_max)
    return {"store_mib": fleet.leader.replica.store.size / 2**20}


def _await_containers(fleet: SitedFleet) -> None:
    wanted = sum(application.containers for application in fleet.applications.values())
    fleet.until("the containers", lambda: len(fleet.ledger.homes) >= wanted)


def _lose(fleet: SitedFleet, hosts: list[Host]) -> Figures:
    began = fleet.timeline.now
    running = len(fleet.ledger.homes)
    fleet.cut_power(hosts)
    lost = running - len(fleet.ledger.homes)
    _await_containers(fleet)
    return {"lost": lost, "running_s": fleet.timeline.now - began}


def _boot(fleet: SitedFleet, hosts: list[Host]) -> Figures:
    """Boot machines in a shuffled order, and wait until all have leases and all containers run."""
    began = fleet.timeline.now
    for number, host in enumerate(random.Random(0).sample(hosts, len(hosts))):
        if number:
            fleet.timeline.run(_BOOTS_S / (len(hosts) - 1))
        fleet.restore_power(host)
    fleet.until("the leases", fleet.is_complete)
    _await_containers(fleet)
    return {"running_s": fleet.timeline.now - began}


def _power_cycle(fleet: SitedFleet, hosts: list[Host]) -> Figures:
    homes = dict(fleet.ledger.homes)
    fleet.cut_power(hosts)
    fleet.timeline.run(_OFF_S)
    figures = _boot(fleet, hosts)
    returned = homes.items() & fleet.ledger.homes.items()
    return {**figures, "returned_percent": 100 * len(returned) / len(homes)}
