"""A simulated cluster with all that an application meets: a registry, data, an ingress, backups and notifications."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import lru_cache
from pathlib import Path
from typing import Any

import pytest

from actors.leader.leader_actor import LeaderActor
from actors.operator.command import Command
from actors.replica.messages import Propose
from actors.storage.upkeep import VolumeUpkeep
from argosy.cli.session import ClientSession
from argosy.control.access import FromToken, FromUser
from argosy.host.host_actors import Environment
from argosy_core.rules.images.manifest import digest_of
from argosy_core.rules.images.port import LocalImage
from argosy_core.rules.records import SECRETS, key_of
from argosy_core.rules.storage.cluster import CLIENT_KEY, CLUSTER, Phase, StorageCluster
from argosy_core.rules.unitfile import syntax
from argosy_core.store import commands
from kernel.errors import ArgosyError
from kernel.sim import Faults, World
from transport.client import SILENT_S, ClientTimeout, UnansweredError, UnreachableError
from transport.errors import RemoteError

from .. import fleet as simulated
from ..apps.test_reaching import add_bridges
from ..images.yard import Yard
from ..ingress.edge import add_proxies
from ..notify.senders import add_senders
from ..storage.servers import SimCeph
from . import project, visitors
from .backups import BackupServices
from .clock import Clock
from .containers import Containers
from .visitors import Response, Visitor

DAY_S = 86_400.0
#: Seconds between the ticks of a Raft peer that has nobody to send heartbeats to.
_LONE_TICK_S = 0.5
_split_lines = syntax._lines


@lru_cache(256)
def _cached_lines(text: str) -> tuple[tuple[int, int, str], ...]:
    """Split a unit file once. Commands, actors and the doctor each read the same few files again and again."""
    return tuple(_split_lines(text))


def has_ended(machine: simulated.FleetMachine, host: object) -> bool:
    """Return whether a host process of a machine is gone, and with it the links of its clients."""
    return not machine.alive or machine.host is not host


@dataclass(frozen=True)
class Setting:
    """The kind of cluster in which a journey takes place."""

    seed: int
    machines: int = 1
    has_storage: bool = False
    #: The shop's file publishes its database, and the neighbour's asks for Docker's default bridge.
    has_awkward_files: bool = False
    agents: int = 0


class Site(Yard):
    """A cluster. If it replaces a ``lost`` one, it has the same registry and the same repository."""

    containers_class = Containers

    def __init__(self, world: World, folder: Path, setting: Setting, patch: pytest.MonkeyPatch, lost: Site | None):
        self.name = f"{world.random.getrandbits(128):032x}"
        self.clock = Clock(world, patch)
        #: is called with the verb of each request of the command line, before that is sent
        self.before_request: Callable[[str], None] = lambda verb: None
        self._patch = patch
        self._lost = lost
        self._token = ""
        patch.setattr(simulated, "Environment", lambda _, *rest: Environment(self.name, *rest))
        patch.setattr(ClientSession, "try_ask", lambda *args, **named: self._request(*args, **named))
        patch.setattr("argosy.cli.apps.sites.look_up", lambda names: {name: {"m1"} for name in names})
        patch.setattr(logging.getLogger("argosy"), "handlers", [logging.NullHandler()])
        patch.setattr(logging.getLogger("argosy"), "propagate", False)
        patch.setattr(
            "argosy.control.handlers.monitoring.doctor.FIGURES_S", 0.0
        )  # Simulated machines report no figures.
        patch.setattr(syntax, "_lines", _cached_lines)
        project.cache_compose(patch)
        super().__init__(world, folder / self.name, setting.machines, setting.agents)
        self.ok("network", "enable")
        self.ok("ingress", "enable")
        if setting.has_storage:
            self._connect_storage()
        world.run(2)

    def prepare(self) -> None:
        fleet = self.fleet
        lost = self._lost
        fleet.settings = replace(fleet.settings, snapshot_entries=1000)
        if len(fleet.machines) == 1:
            fleet.settings = replace(fleet.settings, tick_s=_LONE_TICK_S)
        add_bridges(fleet, self._patch)
        SimCeph(fleet)
        self.proxies = add_proxies(fleet, self._patch)
        self.targets = add_senders(fleet)
        self.containers = self.containers_class(fleet, self._patch)
        self.backups = BackupServices(fleet, self.name, lost.backups.saved if lost else [], self.clock, self._patch)
        if lost is not None:
            self.engines = lost.engines
            self.skip(lost.clock.time() - self.clock.time() + 60)

    def _connect_storage(self) -> None:
        storage = StorageCluster(self.name, Phase.READY, external_monitors=("ceph:3300",), external_room=400 << 30)
        for key, value in ((key_of(SECRETS, CLIENT_KEY), b"key"), (CLUSTER, storage.dump())):
            self.fleet.leader().host.raft.ask(Propose(commands.put(key, value), 5.0), block=False)

    def reachable(self) -> list[simulated.FleetMachine]:
        """Return the machines that clients can reach."""
        return [machine for machine in self.fleet.machines if machine.alive]

    def _request(self, session: ClientSession, verb: str, timeout: float | None = None, /, **args: Any) -> Any:
        """Send a command to the machine of a service, or from the command line to the first machine that is on."""
        machine = self.machines.get(session.endpoint)
        is_service = machine is not None  # It uses its machine's socket as root, whoever is typing commands.
        if not is_service:
            self.before_request(verb)
            machine = next(iter(self.reachable()), None)
        if machine is None:
            raise UnreachableError("no machine answers")
        command = Command(verb, args)
        message = (
            FromToken(self._token, "here", command) if self._token and not is_service else FromUser("root", command)
        )
        answers = []
        host = machine.host
        is_probed = "within" in args and not is_service  # Other requests end soon in any case.

        def send(wake: Callable[[], None]) -> None:
            answer = host.control.ask(message, block=False)
            answer.on_done(lambda _: (answers.append(answer), self.world.call_later(0.01, wake)))
            if is_probed:
                probe(wake)

        def probe(wake: Callable[[], None]) -> None:
            if answers:
                return
            self.world.call_later(SILENT_S, wake if has_ended(machine, host) else lambda: probe(wake))

        # A real client keeps waiting for starts while the host answers its inquiries.
        self.clock.wait(send, DAY_S if args.get("awaits_starts") else timeout or session.timeout)
        if not answers and is_probed and has_ended(machine, host):
            raise UnansweredError("the link was lost")
        if not answers:
            raise ClientTimeout(f"{verb} got no answer")
        if isinstance(error := answers[0].error, ArgosyError):
            raise RemoteError(error.code, str(error))
        if error is not None:
            raise RemoteError("internal", repr(error))
        return answers[0].value

    @contextmanager
    def as_operator(self) -> Iterator[None]:
        """Send commands with the token of an operator of the shop."""
        grant = {"name": f"ci{self.world.steps}", "role": "operator", "applications": [project.APP]}
        with self.with_token(self.ask("access.grant", grant)["token"]):
            yield

    @contextmanager
    def with_token(self, token: str) -> Iterator[None]:
        """Send commands with an access token."""
        self._token = token
        yield
        self._token = ""

    def publish(self, tag: str, build: str = "") -> None:
        """Push an image to the registry."""
        digest = digest_of(f"{tag} {build}".encode())
        for engine in self.engines.values():
            engine.registry[tag] = digest
            engine.registry[f"{tag}@{digest}"] = digest
            engine.images[f"{tag}@{digest}"] = LocalImage(digest)

    def visit(self, url: str, clients: Sequence[Visitor]) -> dict[tuple[str, Visitor], Response]:
        """Return what each visitor gets from each machine that is on."""
        running = self.containers.running()
        return {
            (name, visitor): visitors.visit(proxy.wanted, running, url, visitor)
            for name, proxy in self.proxies.items()
            if self.machines[name].alive
            for visitor in clients
        }

    def answers_on(self, port: int) -> bool:
        """Return whether a container takes connections on a port of its machine, past the ingress."""
        return any(port in container.published for container in self.containers.running())

    def cut_power(self, number: int, seconds: float) -> str:
        """Switch a machine off for a while, and return its name."""
        machine = self.fleet.machines[number % len(self.fleet.machines)]

        def switch_on() -> None:
            if not machine.alive and machine in self.fleet.machines:  # It may have been repaired or retired since.
                machine.start()

        machine.crash(is_silent=True)
        self.world.call_later(seconds, switch_on)
        return machine.name

    def skip(self, seconds: float) -> None:
        """Advance the wall clocks, and end the sleep of the control loops. Simulating a night would take minutes."""
        for machine in self.machines.values():
            machine.offset += seconds
            for mailbox in machine.host.system.mailboxes() if machine.alive else ():
                if isinstance(mailbox.actor, VolumeUpkeep):
                    mailbox.actor._due.clear()  # It looks for expired snapshots only every ten minutes.
                if isinstance(mailbox.actor, LeaderActor):
                    mailbox.actor.wake()


@contextmanager
def open_site(folder: Path, setting: Setting, lost: Site | None = None) -> Iterator[Site]:
    seed = setting.seed if lost is None else lost.world.random.getrandbits(32)
    with pytest.MonkeyPatch.context() as patch, World(seed, Faults()) as world:
        site = Site(world, folder, setting, patch, lost)
        try:
            yield site
        finally:
            site.backups.kill_all()
