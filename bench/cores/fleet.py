"""A fleet in virtual time: three voters and their agents, and what an operator does with them."""

from __future__ import annotations

import resource
import time
from collections import Counter, deque
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from actors.operator.command import Command
from argosy.host.host_actors import founding_snapshot
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.network.attachments import Attachment
from argosy_core.rules.records import AGENTS, ALIVE, AgentRecord, key_of
from argosy_core.store import commands, snapshot
from kernel.actor import AskTimeout
from kernel.errors import ArgosyError
from kernel.future import Future

from ..fleets.hollow_apps import EDGE, FIRST_INGRESS, Application, deploy_arguments
from ..fleets.roster import Roster
from .charges import Charges
from .hosts import AgentHost, Host, Ledger, Surroundings, VoterHost
from .timeline import Loop, Processor, Timeline, TimelineWorld

_VOTERS = 3
#: Virtual seconds between the boots of two agents.
_BOOT_S = 0.004
#: Virtual seconds between two checks of a condition, and after which it is given up.
_LOOK_S = 0.1
_PATIENCE_S = 600.0
#: Real seconds between two lines that say how far a step is.
_PROGRESS_S = 30.0
#: The commands or deployments that may be in progress at a time.
_OPERATORS = 16
#: The plain units that one command starts, and how often a command may fail.
_BATCH = 1_000
_ATTEMPTS = 10
#: Virtual seconds before a deployment is tried again.
_RETRY_S = 1.0
_UNIT = "[Service]\nExecStart=/bin/serve\n"
#: The cores of a shared computer, and the processes among which a hollow fleet divides its agents there.
_SHARED_CORES = 2
_SHARED_PROCESSES = 2


class Layout(NamedTuple):
    """The machines of a fleet."""

    agents: int
    #: How many of them are light. They are spread evenly over the fleet.
    light: int = 0
    #: How many of them run an ingress. A fleet without any has no engines and no private network either.
    ingresses: int = 0
    #: Whether the hosts share two cores and close their links when they are lost, as with real clocks.
    is_shared: bool = False

    def is_light(self, number: int) -> bool:
        """Return whether the agent with this number is light."""
        return (number - FIRST_INGRESS) * (self.agents - self.light) % self.agents >= self.agents - self.light


class Fleet:
    """The hosts, and the applications that were deployed."""

    #: The deployments that may be in progress at a time.
    deployments_max = _OPERATORS

    def __init__(
        self, timeline: Timeline, layout: Layout, charges: Charges, folder: Path, say: Callable[[str], None]
    ) -> None:
        self.layout = layout
        self.say = say
        self.timeline = timeline
        world = TimelineWorld(self.timeline)
        self.ledger = Ledger(world)
        self.applications: dict[str, Application] = {}
        self._around = Surroundings(world, self.ledger, charges, folder, layout.ingresses > 0)
        self._said_at = time.monotonic()
        self._first_leases: dict[Host, int] = {}
        loops = self._loops()
        self.voters = [VoterHost(self._around, layout.agents + n, loops.pop(), "voter", {}) for n in range(_VOTERS)]
        edges = range(FIRST_INGRESS, FIRST_INGRESS + layout.ingresses)
        self.agents = [
            AgentHost(
                self._around, n, loops[n * len(loops) // layout.agents], "agent", {EDGE: "yes"} if n in edges else {}
            )
            for n in range(layout.agents)
        ]
        self.hosts: list[Host] = [*self.voters, *self.agents]

    def _loops(self) -> list[Loop]:
        if self.layout.is_shared:
            processor = Processor(self.timeline, _SHARED_CORES)
            return [Loop(processor) for _ in range(_VOTERS + _SHARED_PROCESSES)]
        return [Loop(Processor(self.timeline)) for _ in range(_VOTERS + self.layout.agents)]

    def start(self) -> None:
        """Boot all hosts, and enable the private network and the ingress if the layout has them."""
        founding = self._founding_snapshot()
        for voter in self.voters:
            voter.start(*founding)
        self.until("the voters", lambda: all(voter.replica and voter.replica.raft.leader for voter in self.voters))
        for number, agent in enumerate(self.agents):
            agent.start({voter.id: voter.address for voter in self.voters}, self.layout.is_light(number))
            self.timeline.run(_BOOT_S)
        self.until("the leases", lambda: all(map(self._lease_of, self.hosts)))
        self._first_leases = {host: self._lease_of(host) for host in self.hosts}
        if self.layout.ingresses:
            self.ask("network.enable", no_block=True)
            self.until("the private network", lambda: all(host.ports.network.state.is_ready for host in self.hosts))
            self.ask("ingress.enable", machine_metadata=[f"{EDGE}=yes"])

    def _founding_snapshot(self) -> tuple[str, bytes]:
        """Return the name and the content of a snapshot in which all agents have joined."""
        members = {voter.id: (voter.name, voter.address, "") for voter in self.voters}
        name, empty = founding_snapshot(members, frozenset(members))
        meta, store = snapshot.load(name, empty)
        for agent in self.agents:
            store.apply(0, commands.put(key_of(AGENTS, agent.id), AgentRecord(agent.name, agent.address).dump()))
        return name, snapshot.dump(meta, store)

    def close(self) -> None:
        """End all hosts."""
        self.lose(host for host in self.hosts if host.is_alive)
        for voter in self.voters:
            voter.ports.events.close()

    # -- observing --------------------------------------------------------------------------------

    @property
    def leader(self) -> VoterHost:
        """The leader, or another live voter during an election."""
        alive = (voter for voter in self.voters if voter.is_alive and voter.replica)
        return max(alive, key=lambda voter: (voter.replica.leads, voter.replica.raft.term))

    def _lease_of(self, host: Host) -> int:
        item = self.leader.replica.store.live.get(key_of(ALIVE, host.id))
        return item.lease if item is not None else 0

    def lapses(self) -> int:
        """Return the number of healthy machines that no longer have their first lease."""
        return sum(host.is_alive and self._lease_of(host) != lease for host, lease in self._first_leases.items())

    def requests(self) -> Counter[str]:
        """Return the requests that agents have sent to the live voters, by kind."""
        servers = (voter.actors.desk.actor_inbox.actor for voter in self.voters if voter.is_alive)
        return sum((Counter(server.asked) for server in servers), Counter())

    def until(self, what: str, condition: Callable[[], bool], look_s: float = _LOOK_S) -> None:
        """Let time pass until a condition holds. This gives up when nothing has started for a long time."""
        most_running = -1
        deadline = 0.0
        while not condition():
            if len(self.ledger.homes) > most_running:
                most_running = len(self.ledger.homes)
                deadline = self.timeline.now + _PATIENCE_S
            if self._around.failures:
                raise RuntimeError("a host has ended") from self._around.failures[0]
            if self.timeline.now > deadline:
                raise TimeoutError(f"waited for {what} for {_PATIENCE_S:g} virtual seconds without progress")
            self.timeline.run(look_s)
            if time.monotonic() - self._said_at > _PROGRESS_S:
                self._said_at = time.monotonic()
                self.say(f"waiting for {what}: {self._progress()}")

    def _progress(self) -> str:
        voters = ", ".join(f"{voter.used_s:.0f}" for voter in self.voters)
        return (
            f"{len(self.ledger.homes):,} run at {self.timeline.now:.0f} s; term {self.leader.replica.raft.term}; "
            f"{self.lapses()} leases lost; CPU {time.process_time():.0f} s, voters {voters}; {peak_gib():.1f} GiB"
        )

    def containers(self) -> list[Attachment]:
        """Return the containers of all live machines."""
        return [one for agent in self.agents if agent.is_alive for one in agent.ports.bridge.saved.containers]

    def await_traffic(self, look_s: float = _LOOK_S) -> None:
        """Wait until all routes and names lead to exactly the containers, and nft has loaded its changes."""
        wanted = sum(application.containers for application in self.applications.values())
        known: list[Attachment] = []
        roster = Roster()
        behind: list[AgentHost] = []

        def is_current(agent: AgentHost) -> bool:
            ports = agent.ports
            has_routes = EDGE not in agent.identity.metadata or ports.proxy.is_current(roster)
            return has_routes and ports.network.is_idle and ports.names.is_current(roster, agent.is_light)

        def have_followed() -> bool:
            nonlocal roster
            containers = self.containers()
            if len(containers) != wanted:
                return False
            if containers != known:
                known[:] = containers
                roster = Roster.of(containers)
                behind[:] = [agent for agent in self.agents if agent.is_alive]
            while behind and is_current(behind[-1]):
                behind.pop()
            return not behind

        self.until("routes and names", have_followed, look_s)

    # -- acting -----------------------------------------------------------------------------------

    def lose(self, hosts: Iterable[Host]) -> None:
        """Cut the power of some machines."""
        for host in hosts:
            host.power_off(is_silent=not self.layout.is_shared)

    def _send(self, command: Command) -> Future[Any]:
        return self.leader.actors.control.ask(command, block=False)

    def ask(self, verb: str, **arguments: Any) -> Any:
        """Have the leader execute a command, and return its result."""
        future = self._send(Command(verb, arguments))
        self.until(verb, lambda: future.done, look_s=0.001)
        return future.get()

    def start_units(self, count: int) -> None:
        """Have several operators start plain units, and wait until all run. They repeat a command that fails."""
        self.ask("unit.submit", files=[{"name": "u@.service", "content": _UNIT}], replace=False)
        waiting = deque(f"u@{{{first}..{min(first + _BATCH, count) - 1}}}" for first in range(0, count, _BATCH))
        sent: dict[str, Future[Any]] = {}
        failures = Counter[str]()

        def advance() -> bool:
            for units in [units for units, future in sent.items() if future.done]:
                if error := sent.pop(units).error:
                    self.say(f"unit start {units}: {error}")
                    failures[units] += 1
                    if failures[units] >= _ATTEMPTS:
                        raise error
                    waiting.append(units)
            while waiting and len(sent) < _OPERATORS:
                units = waiting.popleft()
                sent[units] = self._send(Command("unit.start", {"units": [units], "no_block": True}))
            return len(self.ledger.homes) >= count

        self.until("the units", advance)

    def _prepare(self, name: str, application: Application) -> dict[str, object]:
        """Do what the client does before a deployment, and return the command's arguments."""
        return deploy_arguments(name, application)

    def begin_deployment(self, name: str, application: Application) -> None:
        """Deploy an application without waiting for its containers. A command that fails is repeated."""
        self.applications[name] = application
        for attempt in range(1, _ATTEMPTS + 1):
            try:
                self.ask("app.deploy", **self._prepare(name, application))
                return
            except (ArgosyError, AskTimeout) as error:
                if attempt == _ATTEMPTS:
                    raise
                self.say(f"app deploy {name}: {error}")
                self.timeline.run(_RETRY_S)

    def deploy(self, applications: Mapping[str, Application], starting_max: int) -> None:
        """Deploy applications and wait for them. None begins while ``starting_max`` containers are being deployed."""
        running: list[str] = []

        def starting() -> int:
            running[:] = filter(self._is_deploying, running)
            return sum(applications[name].containers for name in running)

        for name, application in applications.items():
            self.until("the deployments", lambda: starting() < starting_max and len(running) < self.deployments_max)
            self.begin_deployment(name, application)
            running.append(name)
            self.timeline.run(_LOOK_S)
        self.until("the last deployments", lambda: not starting())

    def _is_deploying(self, name: str) -> bool:
        item = self.leader.replica.store.live.get(key_of(APPS, name))
        if item is None:  # During an election, that voter may be behind.
            return True
        record = AppRecord.load(item.value)
        if record.deployment is None and record.releases[-1].failure:
            raise RuntimeError(f"the deployment of {name} has failed: {record.releases[-1].failure}")
        return record.deployment is not None


def peak_gib() -> float:
    """Return the highest resident size that this process has had."""
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 2**20
