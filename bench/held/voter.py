"""A voter with all production actors, which starts from a generated snapshot, and the work that it is given.

Its clock advances with its own CPU time, so timeouts and leases behave as on an idle core, even on a busy computer.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from pathlib import Path
from unittest.mock import patch

import msgspec

from actors.agent.messages import CountWatches, WatchCounts
from actors.operator.command import Command
from actors.operator.verbs.apps.app import AppStatus
from actors.operator.verbs.file import PIN_SECRET
from actors.operator.verbs.monitoring.trouble import DOCTOR, LIST_HERE
from actors.replica.messages import Propose
from argosy.host.host_actors import HostActors
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.records import ALIVE, key_of
from argosy_core.rules.troubles.report import Report
from argosy_core.rules.troubles.trouble import Troubles
from argosy_core.store import commands
from kernel.actor import Ref
from transport.router import CONTROL, Router
from transport.tls import PrivateFile

from ..cores.charges import Charges
from ..cores.hosts import Ledger, Surroundings, VoterHost
from ..cores.timeline import Loop, Processor, Timeline, TimelineWorld
from ..fleets.hollow_apps import Size
from .application import PASSWORD, deploy_arguments, secret_of
from .records import KEYRING, blobs_of, machines_of, pushed_image
from .stand_ins import Agents, Images
from .watches import Watchers

#: Virtual seconds between two checks of a condition.
_LOOK_S = 0.002
#: Virtual seconds after which a step is given up, and the seconds that each container adds.
_PATIENCE_S = 60.0
_CONTAINER_S = 0.003


class _Router(Router):
    """Delivers the messages for all other machines to one actor, once that exists."""

    agents: Ref | None = None

    def ref(self, machine: str, path: str, lane: int = CONTROL) -> Ref:
        return self.agents or super().ref(machine, path, lane)


class Voter:
    """The only member of its cluster."""

    def __init__(self, size: Size, folder: Path, timeline: Timeline) -> None:
        self.size = size
        self.timeline = timeline
        world = TimelineWorld(timeline)
        self._around = Surroundings(world, Ledger(world), Charges(), folder, has_containers=True)
        self._blobs = {digest: length for name in size.divided() for digest, length in blobs_of(name).items()}
        loop = Loop(Processor(timeline))
        self.host = VoterHost(self._around, size.machines, loop, "voter", {})
        self.host.ports = dataclasses.replace(self.host.ports, images=Images(folder / "layers", self._blobs, loop))
        PrivateFile(folder / f"{self.host.name}.keyring").write(KEYRING.encode())

    def load(self, name: str, snapshot: bytes) -> None:
        """Boot the actors, and wait until the store is loaded and has a leader."""
        with patch(f"{HostActors.__module__}.Router", _Router):
            self.host.start(name, snapshot)
        actors = self.host.actors
        self.until("the election", lambda: self.host.replica is not None and self.host.replica.leads)
        machines = machines_of(self.size)
        for machine in machines:
            machine.containers = -(-self.size.containers // self.size.machines)
        self._agents = actors.system.spawn(Agents, machines, self.host, actors.raft, name="generated-agents")
        actors.router.agents = self._agents

    def close(self) -> None:
        """End the host."""
        self.host.power_off(is_silent=False)
        self.host.ports.events.close()

    @property
    def agents(self) -> Agents:
        """The actor that stands for the agents."""
        return self._agents.actor_inbox.actor

    def lapses(self) -> int:
        """Return the number of healthy agents that have lost their leases."""
        return sum(key_of(ALIVE, machine) not in self.host.replica.store.live for machine in self.agents.alive)

    def until(self, what: str, condition: Callable[[], bool]) -> None:
        """Let time pass until a condition holds."""
        deadline = self.timeline.now + _PATIENCE_S + _CONTAINER_S * self.size.containers
        while not condition():
            if self._around.failures:
                raise RuntimeError("the voter has ended") from self._around.failures[0]
            if self.timeline.now > deadline:
                raise TimeoutError(f"gave up waiting for {what}")
            self.timeline.run(max(_LOOK_S, self.host.loop.busy_until - self.timeline.now))

    def _answer(self, ref: Ref, message: object) -> object:
        future = ref.ask(message, block=False)
        self.until(repr(message)[:80], lambda: future.done)
        return future.get()

    def ask[T](self, command: Command, kind: type[T]) -> T:
        """Execute a command, and return its result."""
        return msgspec.convert(self._answer(self.host.actors.control, command), kind)

    def write(self, command: commands.Command) -> None:
        """Commit a command of the store."""
        self._answer(self.host.actors.raft, Propose(command))

    def await_scheduler(self) -> None:
        """Wait until the scheduler has read all units, and may place one."""
        self.until("the scheduler", self.host.actors.scheduler.actor_inbox.actor._is_ready)

    def await_rest(self) -> None:
        """Wait until the leader has checked every unit, name and route once, as it does in each term."""
        scheduler, names, routes = (
            self.host.actors.system.find(name).actor_inbox.actor for name in ("scheduler", "service-records", "routes")
        )
        self.until("the check of the units", lambda: not (scheduler._is_view_new or scheduler._due.has_idle))
        self.until("the names", lambda: not (names._all or names._unread or names._names or names._aliases))
        self.until("the routes", lambda: not (routes._unread or routes._units or routes._routes))

    def open_watches(self, voters: int) -> Watchers:
        """Open the watches of the agents that this voter would serve as one of so many."""
        system = self.host.actors.system
        machines = machines_of(self.size)[::voters]
        ref = system.spawn(Watchers, machines, system.find("desk"), self.host.replica.store, name="generated-watches")
        watchers: Watchers = ref.actor_inbox.actor
        self.until("the watches", lambda: watchers.is_open)
        return watchers

    def watch_counts(self) -> WatchCounts:
        """Ask what ``argosy doctor`` asks about watches."""
        return msgspec.convert(self._answer(self.host.actors.system.find("desk"), CountWatches()), WatchCounts)

    def deploy(self, name: str, containers: int) -> None:
        """Store a secret, deploy a new application with it, and wait until its release is live."""
        self._blobs.update(blobs_of(name))
        self.write(commands.txn([], list(pushed_image(name, self.host.id))))
        version = self.ask(PIN_SECRET(name, secret_of(name), PASSWORD), str)
        self.ask(Command("app.deploy", deploy_arguments(name, containers, version)), object)

        def record() -> AppRecord:
            return AppRecord.load(self.host.replica.store.live[key_of(APPS, name)].value)

        self.until(f"the deployment of {name}", lambda: record().deployment is None)
        if not record().current:
            raise RuntimeError(f"the deployment of {name} has failed: {record().releases[-1].failure}")

    def status(self, name: str) -> AppStatus:
        """Ask what ``argosy app status`` asks."""
        return self.ask(Command("app.status", {"name": name, "sites": True, "findings": True}), AppStatus)

    def lose_machine(self) -> None:
        """End the lease of the last agent, and wait until its containers are reported from other machines."""
        _, machine = self.agents.alive.popitem()
        expected = self.agents.started + len(self.agents.units_on(machine.id))
        self.write(commands.lease_revoke([machine.lease]))
        self.until("the failover", lambda: self.agents.started >= expected)

    def troubles(self) -> Troubles:
        """Ask what the notifier asks in each round."""
        return self.ask(LIST_HERE(with_held=True), Troubles)

    def doctor(self) -> Report:
        """Make the checks of ``argosy doctor`` that a host makes."""
        return self.ask(DOCTOR(), Report)
