"""Random faults around the actor that moves the address.

Each machine has the real Raft peer and that actor, and a stand-in for the rest of the host, which holds a lease and
says that the ingress serves.  Raft ticks five times as slowly as in production, which makes a run cheap.
"""

from __future__ import annotations

import random
from functools import partial

from actors.ingress.address_keeper import AddressKeeper
from actors.operator.command import Command
from actors.ports import Ports
from actors.raft_peer import RaftPeer
from actors.replica.messages import KeepAlive, Propose
from actors.replica.state import PeerSettings
from actors.secret_keys import Decrypt
from actors.store_client import StoreClient
from argosy.host.host_actors import HostActors, founding_snapshot
from argosy_core.rules.ingress.records import CONFIG, SERVING, IngressConfig
from argosy_core.rules.records import MACHINES, SECRETS, MachineRecord, key_of
from argosy_core.rules.steering.records import ELECTION, HOLDER, TOKEN_SECRET, Election, Holder, Provider
from argosy_core.rules.version import VERSION
from argosy_core.store import commands
from argosy_core.store.store import StoreError
from kernel.actor import handles
from kernel.sim import Faults, SimDispatcher, SimMachine, World
from kernel.system import System
from transport.router import Router

from .cloud import ADDRESS, TOKEN, SimCloud, SimProviders, address_of

NAMES = ("m1", "m2", "m3")
STORM_S, LATEST_REQUEST_S, SETTLE_S = 50.0, 30.0, 60.0
_SETTINGS = PeerSettings(tick_s=0.25, segment_bytes=32 * 1024)


class _Host(StoreClient):
    def __init__(self, machine: SimMachine, raft_ref) -> None:
        super().__init__(raft_ref)
        self._machine = machine

    def on_start(self) -> None:
        self.start_task(self._serve())

    async def _serve(self) -> None:
        lease = 0
        while True:
            try:
                if not lease or (await self.ask(self.raft_ref, KeepAlive([lease]), 3.0))[str(lease)] == 0:
                    lease, new = 0, self._machine.below(1 << 40) + 1
                    await self.change(commands.lease_grant(new, 8000))
                    await self.change(commands.put_leased(key_of(SERVING, self._machine.name), b"", new))
                    lease = new
            except Exception as error:
                lease = 0 if isinstance(error, StoreError) else lease
            await self.sleep(2.5)

    @handles(Command)
    def _inspect(self, _: Command) -> dict:
        return {"addresses": [address_of(self._machine.name)]}


class _Keys(StoreClient):
    @handles(Decrypt)
    def _decrypt(self, _: Decrypt) -> dict:
        return {TOKEN_SECRET: TOKEN.encode()}


class Storm:
    def __init__(self, world: World, seed: int) -> None:
        self.world, self.random = world, random.Random(f"storm {seed}")
        self.cloud = SimCloud(world, list(NAMES))
        self.cloud.on_move = self._check_sender
        self.machines = [SimMachine(world, name, self._boot) for name in NAMES]
        self.had_quorum = dict.fromkeys(NAMES, 0.0)  # when each machine last had one, or was paused
        self.violations: list[str] = []

    def _boot(self, machine: SimMachine) -> HostActors:
        if not machine.disk.list():
            machine.disk.install(*founding_snapshot({name: (name, name, "") for name in NAMES}, frozenset(NAMES)))
        dispatcher = SimDispatcher(machine)
        system = System(
            machine.name, {"loop": dispatcher, "pool": dispatcher}, lambda e: self.violations.append(repr(e))
        )
        router = Router(system, machine.net, dispatcher, machine.name)
        machine.net.on_link(router.link_changed)
        ports = Ports(machine, machine, machine.disk, machine.net, None)
        raft = system.spawn(RaftPeer, machine.name, ports, router, _SETTINGS, name="raft")
        control = system.spawn(_Host, machine, raft, name="control")
        system.spawn(_Keys, raft, name="secret-keys")
        provider = SimProviders(self.cloud, machine)
        system.spawn(AddressKeeper, machine.name, "cluster", provider, ports, raft, router, name="address-keeper")
        return HostActors(system, router, raft, control)

    def _has_quorum(self, machine: SimMachine) -> bool:
        others = (other for other in self.machines if other is not machine and other.alive)
        return any((machine.name, other.name) not in self.world.cut for other in others)

    def _note_quorums(self) -> None:
        for machine in self.machines:
            if self._has_quorum(machine):
                self.had_quorum[machine.name] = self.world.now

    def _check_sender(self, sender: SimMachine) -> None:
        if not self._has_quorum(sender) and self.world.now > self.had_quorum[sender.name] + 0.5:
            self.violations.append(f"{sender.name} moves the address without a quorum at {self.world.now:.1f}")

    def leader(self) -> SimMachine | None:
        views = [(machine.host.raft.view, machine) for machine in self.machines if machine.alive]
        leading = [(view.raft.term, machine.name) for view, machine in views if view is not None and view.leads]
        return self.world.machines[max(leading)[1]] if leading else None

    def _found(self) -> None:
        for machine in self.machines:
            machine.start()
        members = [MachineRecord(name, f"{name}:7001", "", {}, "", argosy=VERSION) for name in NAMES]
        records = {key_of(MACHINES, member.name): member.dump() for member in members}
        records[CONFIG] = IngressConfig().dump()
        records[key_of(SECRETS, TOKEN_SECRET)] = b"encrypted"
        records[ELECTION] = Election(Provider.HETZNER, "cluster", (ADDRESS,)).dump()
        records[HOLDER] = Holder().dump()
        self.wait(self.leader, 30)
        steps = [commands.put(key, value) for key, value in records.items()]
        self.leader().host.raft.ask(Propose(commands.txn([], steps)), block=False)
        self.wait(lambda: self.cloud.holder, 30)

    def wait(self, condition, seconds: float) -> None:
        end = self.world.now + seconds
        while not condition():
            assert self.world.now < end, "\n".join(
                [f"the address is on {self.cloud.holder}", *list(self.world.log)[-30:]]
            )
            self.world.run(0.5)

    def _disturb(self) -> None:
        self._note_quorums()
        cloud, rng = self.cloud, self.random
        victim = rng.choice([self.leader(), self.world.machines.get(cloud.holder), None]) or rng.choice(self.machines)
        kind = rng.choice(["cut", "cut", "split", "power", "power", "pause", "repair", "repair", "api"])
        if kind == "cut":
            self.world.partition({victim.name})
        elif kind == "split":
            self.world.partition(*({name} for name in NAMES))
        elif kind == "power":
            victim.crash()
        elif kind == "pause":
            victim.pause(rng.uniform(2, 20))
        elif kind == "repair":
            self._repair()
        else:
            self._change_api()

    def _change_api(self) -> None:
        rng = self.random
        slow, failing = rng.choice([0, 0.2, 0.6]), rng.choice([0, 0.2, 1])
        self.cloud.delay = lambda: rng.uniform(1, LATEST_REQUEST_S) if rng.random() < slow else 0.05
        self.cloud.fails = lambda: rng.random() < failing
        self.cloud.move_s = rng.choice([0.5, 3, 15])

    def _repair(self, left_off: SimMachine | None = None) -> None:
        self.world.heal()
        for machine in self.machines:
            if not machine.alive and machine is not left_off:
                machine.start()

    def _is_settled(self) -> bool:
        if (leader := self.leader()) is None or "running" in self.cloud.actions[-1:]:
            return False
        live, name = leader.host.raft.view.store.live, self.cloud.holder
        holder, machine = Holder.load(live[HOLDER].value), self.world.machines[name]
        is_healthy = (
            machine.alive and not machine.paused and self._has_quorum(machine) and key_of(SERVING, name) in live
        )
        return is_healthy and (holder.chosen, holder.arrived, holder.problem) == (name, name, "")

    def cut_off_a_leader_that_has_chosen(self) -> None:
        """Lose the holder, and cut off the leader while it asks a slow API about the successor."""

        def has_chosen() -> bool:
            leader = self.leader()
            return leader is not None and Holder.load(leader.host.raft.view.store.live[HOLDER].value).chosen != lost

        self._found()
        self.wait(self._is_settled, SETTLE_S)
        lost = self.cloud.holder
        self.cloud.delay = partial(float, 1.0)
        self.world.machines[lost].crash()
        assert self.world.run_until(has_chosen, SETTLE_S)
        self.world.run(0.1)  # It reads its token, which needs a quorum, and begins the request.
        self._note_quorums()
        self.world.partition({self.leader().name})
        self.world.run(10.0)

    def run(self) -> None:
        """In the end the API works again, and one machine may stay off or cut off."""
        self._found()
        self._change_api()
        end = self.world.now + STORM_S
        while self.world.now < end:
            self._disturb()
            self.world.run(self.random.uniform(0.2, 14))
        self._note_quorums()
        victim, fate = self.world.machines[self.cloud.holder], self.random.choice(["off", "cut", "well"])
        if fate == "off":
            victim.crash()
        self._repair(victim if fate == "off" else None)
        if fate == "cut":
            self.world.partition({victim.name})
        self.cloud.delay, self.cloud.fails, self.cloud.move_s = partial(float, 0.05), bool, 3.0
        self.wait(lambda: not (self.cloud.in_flight or any(machine.paused for machine in self.machines)), SETTLE_S)
        self.world.run(2.0)  # for the requests of a machine that has resumed
        self.wait(self._is_settled, SETTLE_S)
        assert not self.violations
        self.cloud.check_rate()


def play(seed: int) -> Storm:
    with World(seed, Faults(delay_s_max=0.02, clock_rate_spread=0.01, clock_offset_s_max=100)) as world:
        storm = Storm(world, seed)
        storm.run()
    return storm
