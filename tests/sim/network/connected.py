"""Compose applications on the private network, and seeds in which they are updated amid faults.

No machine's rules may ever join one of its containers with another application's network.  In the end, all rules and
names must equal what follows from the store.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import replace
from functools import partial

import msgspec
import pytest

from argosy.cli.apps.projects.folder import units_of
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.compose.source import Source
from argosy_core.rules.compose.translation import translate
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.network import isolation, translation
from argosy_core.rules.network.attachments import Attachment
from argosy_core.rules.network.lookup import Found, Meaning
from argosy_core.rules.network.port import NetworkError, NetworkState
from argosy_core.rules.network.records import MEMBERS, MemberRecord, names_in_member_key
from argosy_core.rules.records import ENDPOINTS, EndpointRecord
from argosy_core.rules.workloads import Hello, Started
from kernel.sim import World

from ..fleet import Fleet, FleetFailure, _disturb, faults_of
from ..ports.names import SimNames
from ..ports.network import SimBridge
from ..ports.processes import SimHandle
from ..stage import Stage
from . import nft

#: Virtual seconds in which a healed cluster must settle.
SETTLE_S = 180.0


class Bridge(SimBridge):
    """Also keeps the peers of sealed containers."""

    def allow_peers(self, peers) -> None:
        self.peers = peers


class Connected(Stage):
    """A cluster whose agents run containers, which report their addresses."""

    def __init__(self, world: World, patch: pytest.MonkeyPatch, seed: int = 1, size: int = 1, agents: int = 2) -> None:
        self._addresses: dict[tuple[str, str], str] = {}  # of the last container, by machine and unit
        run = SimHandle.run
        report = SimHandle.report

        def run_with_address(handle, step, command):
            if isinstance(command, ContainerRun):
                self._addresses[handle._owner.machine.name, handle._unit] = command.networking.address
            run(handle, step, command)

        def report_address(handle, event):
            machine = handle._owner.machine.name
            with_address = partial(msgspec.structs.replace, address=self._addresses.get((machine, handle._unit), ""))
            if isinstance(event, Hello):
                event = msgspec.structs.replace(event, keeper=with_address(event.keeper))
            elif isinstance(event, Started):
                event = with_address(event)
                self._check_isolation(machine)
            return report(handle, event)

        patch.setattr(SimHandle, "run", run_with_address)
        patch.setattr(SimHandle, "report", report_address)
        super().__init__(world, seed, size, self._equip, agents)
        self.fleet.do("network.enable", no_block=True)
        self.wait(lambda: all(network.state.is_ready for network in self.fleet.networks.values()))
        world.run(1)

    def _equip(self, fleet: Fleet) -> None:
        fleet.add_networks()
        fleet.has_engines = True
        fleet.replay = "--networks"
        self.names = {name: SimNames() for name in fleet.networks}
        self.bridges = {name: Bridge() for name in fleet.networks}
        plain = fleet._ports

        def equipped(machine):
            ports, *rest = plain(machine)
            ports.network.state = NetworkState()
            containers = ports.containers if machine.name in fleet.agents else None
            return replace(
                ports, names=self.names[machine.name], bridge=self.bridges[machine.name], containers=containers
            ), *rest

        def checked(machine, load, table, script, done):
            if not fleet.networks[machine].scripts.get(table) and "table " not in script:
                done(None, NetworkError("nft failed: No such file or directory"))
                return
            load(table, script, done)
            self._check_isolation(machine)

        fleet._ports = equipped
        for name, network in fleet.networks.items():
            network.nft = partial(checked, name, network.nft)

    def _check_isolation(self, machine: str) -> None:
        running = [unit for unit, where in self.fleet.books.running.items() if machine in where]
        for network in self.rules(machine).networks():
            joined = [unit for unit in running if self._addresses[machine, unit] in network]
            if len({unit.partition("-")[0] for unit in joined}) > 1:
                self.fleet.books.violations.append(f"the rules of {machine} join {joined}")

    def arguments(self, name: str, replicas: int, release: int = 1) -> dict[str, object]:
        """Return those of ``app.deploy`` for web servers that depend on ``the_db``, and not on ``cache``."""
        common = {"image": "registry.test/app:1", "restart": "always", "networks": {"default": None}}
        web = {
            "environment": {"RELEASE": str(release)},
            "depends_on": {"the_db": {"condition": "service_started"}},
            "deploy": {"replicas": replicas, "update_config": {"order": "stop-first", "monitor": "1s"}},
        }
        services = {"web": common | web, "the_db": common, "cache": common}
        config = {"name": name, "services": services, "networks": {"default": {"name": f"{name}_default"}}}
        units = units_of(translate(Source("compose.yaml", f"/srv/{name}", json.dumps(config).encode(), None), name))
        self.fleet.books.kept |= {f"{name}-{unit}.service" for unit in ("the-db", "cache")}
        self.fleet.books.kept |= {f"{name}-web@{number + 1}.service" for number in range(replicas)}
        return {"name": name, "files": msgspec.to_builtins(units.files), "replicas": units.replicas}

    def deploy(self, name: str, replicas: int = 2, release: int = 1) -> None:
        self.fleet.do("app.deploy", **self.arguments(name, replicas, release))
        self.require("the release ends", partial(self.has_ended, name))

    def has_ended(self, name: str) -> bool:
        return AppRecord.load(self.stored(APPS)[APPS + name.encode()].value).deployment is None

    def require(self, what: str, condition: Callable[[], object]) -> None:
        deadline = self.world.now + SETTLE_S
        self.world.run(0.5)
        while not condition():
            if self.world.now > deadline:
                raise FleetFailure(self.fleet.report(f"not so: {what}; {self.differences()}"))
            self.world.run(0.5)

    def stored(self, prefix: bytes) -> dict:
        return {
            key: item for key, item in self.machine("m1").host.raft.view.store.live.items() if key.startswith(prefix)
        }

    def rules(self, machine: str, table: str = isolation.TABLE) -> nft.Table:
        return nft.Table(self.fleet.networks[machine].scripts.get(table, ()))

    def containers(self, machine: str) -> tuple[Attachment, ...]:
        return self.bridges[machine].saved.containers

    def address(self, unit: str) -> str:
        return self._addresses[self.where(unit), f"{unit}.service"]

    def look_up(self, unit: str, name: str) -> Meaning:
        return self.names[self.where(unit)].look_up(name, self.address(unit))

    def resolve(self, unit: str, name: str) -> Found:
        self.wait(lambda: isinstance(self.look_up(unit, name), Found))
        return self.look_up(unit, name)

    def differences(self) -> list[str]:
        """Return how the agents' rules and names differ from the store."""
        members = [
            (names_in_member_key(key), MemberRecord.load(item.value)) for key, item in self.stored(MEMBERS).items()
        ]
        endpoints = [EndpointRecord.load(item.value) for item in self.stored(ENDPOINTS).values()]
        running = {(machine, unit) for unit, where in self.fleet.books.running.items() for machine in where}
        pairs = [("the members", {(key.machine, key.unit) for key, _ in members}, running)]
        for machine in self.fleet.agents:
            table = self.names[machine].table
            own = {key.network for key, _ in members if key.machine == machine}
            wanted = [sorted(one.address for key, one in members if key.network == network) for network in own]
            pairs.append(
                (f"the networks of {machine}", sorted(map(sorted, self.rules(machine).networks())), sorted(wanted))
            )
            pairs.append((f"the named networks of {machine}", table.networks.keys(), own))
            for network, names in table.networks.items():
                aliases = {
                    alias: (one.address,)
                    for key, one in members
                    if key.network == network
                    for alias in one.aliases
                    if alias not in names.services
                }
                pairs.append((f"the aliases in {network} on {machine}", names.addresses, aliases))
            translations = self.rules(machine, translation.TABLE)
            for name, service in table.services.items():
                serving = {one.container_address for one in endpoints if one.service == name and not one.withdrawal}
                pairs.append((f"the targets of {name} on {machine}", translations.targets(service.address), serving))
        return [f"{what} are {found}, not {wanted}" for what, found, wanted in pairs if found != wanted]


def play(seed: int, size: int = 3, agents: int = 3) -> None:
    """Run one seed.  Raises :class:`FleetFailure` if an invariant is violated."""
    with pytest.MonkeyPatch.context() as patch, World(seed, replace(faults_of(seed), loss=0.0)) as world:
        patch.setattr(translation, "POOLED_FROM", 2)
        site = Connected(world, patch, seed, size, agents)
        fleet = site.fleet
        draw = world.random
        applications = ("shop", "blog")
        for name in applications:
            site.deploy(name, 3)
        fleet.wanted = {f"{unit}.service" for unit in site.running()}
        for release in range(2, 14):
            machine = draw.choice(fleet.agents)
            for container in site.containers(machine) if site.machine(machine).alive else ():
                site.names[machine].look_up(draw.choice(("web", "cache")), container.address)
            if draw.random() < 0.3:
                fleet.command("app.deploy", **site.arguments(draw.choice(applications), draw.randint(3, 5), release))
            if draw.random() < 0.1:
                fleet.networks[machine].flush()
            _disturb(fleet)
            world.run(0.3 + draw.random() * 3)
        world.heal()
        world.healed = True
        site.require("all machines are back", lambda: all(machine.alive for machine in fleet.machines))
        site.require("all are ready", lambda: {row["state"] for row in fleet.do("machine.list")} == {"ready"})
        site.require("rules and names equal the store", lambda: not site.differences())
        site.require("no host has failed", lambda: not any(machine.failure for machine in fleet.machines))
