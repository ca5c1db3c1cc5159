"""What is measured on a fleet in virtual time. Each scenario yields the figures of its steps as they end."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from ..fleets.hollow_apps import BACKEND, EDGE, FRONTEND, Application, Size
from .fleet import Fleet
from .hosts import Host

Figures = dict[str, float]
Steps = Iterator[tuple[str, Figures]]

#: Virtual seconds for which a fleet calms down before a step, and for which its idle load is measured.
_CALM_S = 5.0
_IDLE_S = 10.0
#: Virtual seconds after the last loss, in which any lease that is no longer renewed runs out.
_AFTERMATH_S = 20.0
#: Of the machines, one in so many is lost.
_LOST_SHARE = 10
#: The replicas whose replacements are averaged, and those that are replaced before, to reach a steady state.
_UPDATED = 4
_WARM_UP = 2
#: The requests that agents send whether or not anything changes.
PERIODIC = ("KeepAlive", "AgentStatus")


class Meter:
    """Measures what a fleet uses beyond its idle load."""

    def __init__(self, fleet: Fleet) -> None:
        """Measure the idle load."""
        self._fleet = fleet
        self._idle: Figures = {}
        fleet.timeline.run(_CALM_S)
        self.begin()
        fleet.timeline.run(_IDLE_S)
        self._idle = {name: rate for name, rate in self.end(_IDLE_S).items() if name.endswith(("_ms", "_kb"))}

    @property
    def idle(self) -> Figures:
        """What the idle fleet uses in a second."""
        return self._idle

    def begin(self) -> None:
        """Begin a measurement."""
        self._leader = self._fleet.leader
        self._began = self._fleet.timeline.now
        self._before = self._totals()
        for voter in self._fleet.voters:
            voter.loop.longest_turn_s = 0.0

    def end(self, items: float) -> Figures:
        """Return the duration, and the use for each of so many items."""
        seconds = self._fleet.timeline.now - self._began
        used = self._totals()
        used.subtract(self._before)
        each = {name: (value - self._idle.get(name, 0.0) * seconds) / items for name, value in used.items()}
        longest_s = max(voter.loop.longest_turn_s for voter in self._fleet.voters)
        return {"seconds": seconds, **each, "longest_turn_s": longest_s}

    def _totals(self) -> Counter[str]:
        fleet = self._fleet
        followers = [voter.used_s for voter in fleet.voters if voter is not self._leader]
        return Counter(
            leader_ms=1000 * self._leader.used_s,
            follower_ms=1000 * sum(followers) / len(followers),
            agents_ms=1000 * sum(loop.used_s for loop in {agent.loop for agent in fleet.agents}),
            received_kb=sum(agent.links.received_bytes for agent in fleet.agents) / 1000,
            requests=sum(count for kind, count in fleet.requests().items() if kind not in PERIODIC),
            nft_runs=sum(agent.ports.network.runs for agent in fleet.agents if agent.ports.network is not None),
            entries=fleet.leader.replica.raft.log.last_index,
        )


def _start(fleet: Fleet, meter: Meter, size: Size, starting_max: int) -> Figures:
    meter.begin()
    fleet.deploy(size.divided(), starting_max)
    fleet.await_traffic()
    return meter.end(size.containers)


def lose(fleet: Fleet, meter: Meter, victims: Sequence[Host]) -> Figures:
    """Cut the power of machines, and wait until their units run elsewhere, and names and routes have followed."""
    fleet.timeline.run(_CALM_S)
    homes = fleet.ledger.homes
    wanted = len(homes)
    began = fleet.timeline.now
    fleet.lose(victims)
    meter.begin()
    lost = wanted - len(homes)
    fleet.until("the lost units", lambda: len(homes) >= wanted)
    running_s = fleet.timeline.now - began
    if fleet.applications:
        fleet.await_traffic()
    return {"lost": lost, "running_s": running_s, **meter.end(max(1, lost))}


def _backend_machine(fleet: Fleet) -> Host:
    """Return a machine without an ingress. If possible it has a backend, so that its loss changes names."""
    homes = {machine for unit, machine in fleet.ledger.homes.items() if f"-{BACKEND}" in unit}
    candidates = (agent for agent in fleet.agents if agent.is_alive and EDGE not in agent.identity.metadata)
    return max(candidates, key=lambda agent: agent.name in homes)


def _tenth(fleet: Fleet) -> list[Host]:
    alive = [agent for agent in fleet.agents[::_LOST_SHARE] + fleet.agents[::-_LOST_SHARE] if agent.is_alive]
    return alive[: len(fleet.agents[::_LOST_SHARE])]


def _safety(fleet: Fleet) -> Figures:
    fleet.timeline.run(_AFTERMATH_S)
    return {"lapses": fleet.lapses(), "doubled": fleet.ledger.doubled, "term": fleet.leader.replica.raft.term}


def compose(fleet: Fleet, size: Size, starting_max: int) -> Steps:
    """Deploy applications; then lose a machine, a tenth of the machines, and the leader.

    Voters run no containers, so an agent is lost together with the leader.
    """
    meter = Meter(fleet)
    yield "idle", meter.idle
    yield "start", _start(fleet, meter, size, starting_max)
    yield "machine", lose(fleet, meter, [_backend_machine(fleet)])
    yield "tenth", lose(fleet, meter, _tenth(fleet))
    yield "leader", lose(fleet, meter, [fleet.leader, _backend_machine(fleet)])
    yield "safety", _safety(fleet)


def plain(fleet: Fleet, size: Size, starting_max: int) -> Steps:
    """Start plain units, and lose a tenth of the machines."""
    meter = Meter(fleet)
    yield "idle", meter.idle
    meter.begin()
    fleet.start_units(size.containers)
    yield "start", meter.end(size.containers)
    yield "tenth", lose(fleet, meter, _tenth(fleet))
    yield "safety", _safety(fleet)


def start(fleet: Fleet, size: Size, starting_max: int) -> Steps:
    """Deploy applications."""
    yield "start", _start(fleet, Meter(fleet), size, starting_max)


def update(fleet: Fleet, size: Size, starting_max: int) -> Steps:
    """Deploy applications, and update a service: first while no container calls it, and then while all do."""
    yield from start(fleet, size, starting_max)
    meter = Meter(fleet)

    def replace(count: int) -> Figures:
        meter.begin()
        starts = fleet.ledger.starts + count
        fleet.until("the update", lambda: fleet.ledger.starts >= starts)
        return meter.end(count)

    name, application = next(iter(fleet.applications.items()))
    fleet.begin_deployment(name, Application(application.containers, release=2))
    replace(_WARM_UP)
    yield "uncalled", replace(_UPDATED)
    for agent in fleet.agents:
        for container in agent.ports.bridge.saved.containers:
            agent.ports.containers.call(FRONTEND, container.address)
    fleet.until("the lookups", lambda: not any(agent.ports.names.unanswered for agent in fleet.agents))
    replace(_WARM_UP)
    yield "called", replace(_UPDATED)


def listing(fleet: Fleet, size: Size, starting_max: int) -> Steps:
    """Deploy applications, and list them: at rest, after a container's restart, and after a machine's loss.

    Voters judge an application in advance when its deployment ends, so neither change is a deployment.
    """
    yield from start(fleet, size, starting_max)
    meter = Meter(fleet)

    def list_all() -> Figures:
        meter.begin()
        fleet.ask("app.list")
        figures = meter.end(1)
        fleet.timeline.run(_CALM_S)
        states = [row["state"] for row in fleet.ask("app.list")]
        if states != ["running"] * len(fleet.applications):
            raise RuntimeError(f"not all applications are listed as running: {Counter(states)}")
        return figures

    yield "rest", list_all()
    starts = fleet.ledger.starts
    fleet.ask("unit.restart", units=[min(unit for unit in fleet.ledger.homes if f"-{FRONTEND}" in unit)], no_block=True)
    fleet.until("the restart", lambda: fleet.ledger.starts > starts)
    fleet.await_traffic()
    yield "restart", list_all()
    lose(fleet, meter, [_backend_machine(fleet)])
    yield "loss", list_all()


SCENARIOS = {scenario.__name__: scenario for scenario in (compose, plain, start, update, listing)}
