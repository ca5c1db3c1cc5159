"""One leader after the other loses power without resetting a connection, while every machine runs an exclusive unit."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from kernel.sim import Faults, World

from .fleet import Fleet, FleetMachine

AGENTS = 5
#: Each turn of a new leader takes so many seconds, for its first two seconds.
TURN_S = 0.15
_BUSY_S = 2.0
#: Seconds for which each loss is watched, which outlast the fence, and between two looks.
_WATCHED_S = 3.0
_LOOK_S = 0.05
_UNIT = "[Service]\nExecStart=/bin/db\nRestart=always\n[X-Argosy]\nOnPartition=stop\n[X-Fleet]\nMachineID={}\n"


class Loss(NamedTuple):
    """What the other machines went through."""

    stopped: set[str]  # the machines on which a unit has stopped
    returned: set[str]  # the agents that have turned to the dead leader
    margin_s: float  # the least time that a machine had left before its fence


def lose_leaders(seed: int, losses: int, round_trip_s: float = 0.0) -> Iterator[Loss]:
    """Yield each loss in a cluster with three voters and Raft's real timing, in three sites so far apart."""
    with World(seed, Faults(disk_s_min=0.002, disk_s_max=0.01)) as world:
        fleet = Fleet(seed, 3, world, agents=AGENTS)
        names = [machine.name for machine in fleet.machines]
        world.set_distance(*(names[site::3] for site in range(3)), round_trip_s=round_trip_s)
        fleet.start()
        files = [{"name": f"db-{name}.service", "content": _UNIT.format(name)} for name in names]
        fleet.do("unit.submit", files=files, replace=False)
        fleet.do("unit.start", units=[file["name"] for file in files], no_block=True)
        for _ in range(losses):
            assert world.run_until(lambda: sum(map(bool, fleet.books.running.values())) == len(names), 60)
            world.run(1.5 + world.random.random())
            leader = fleet.leader()
            yield _lose(world, fleet, leader)
            leader.start()


def _lose(world: World, fleet: Fleet, leader: FleetMachine) -> Loss:
    others = [machine for machine in fleet.machines if machine is not leader]
    views = {machine.name: machine.host.raft.view for machine in others if machine.name in fleet.agents}
    elsewhere = set[str]()
    returned = set[str]()
    stopped = set[str]()
    margins = []
    successor = None
    leader.crash(is_silent=True)
    fleet.books.on_end = lambda _, machine: stopped.add(machine)
    end = world.now + _WATCHED_S
    while world.now < end:
        with_leader = {name for name, view in views.items() if view.asked == leader.name}
        returned |= with_leader & elsewhere
        elsewhere |= views.keys() - with_leader
        world.run(_LOOK_S)
        if successor is None and (successor := fleet.leader()):
            successor.keep_busy(TURN_S, _BUSY_S)
        margins.append(min(machine.place.stop_at for machine in others) - world.now)
    fleet.books.on_end = None
    return Loss(stopped - {leader.name}, returned, min(margins))
