"""Whole hosts in the simulator: every actor of a machine, units, and the loss of machines.

The invariants that are checked at every step: an exclusive unit never has two copies, and only the fence signals a unit
that the store still announces. At the end, when everything is healed, every wanted unit runs where the store says it
runs, and only there: extra copies of units that are not exclusive end within :data:`EXTRA_COPIES_S`.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import dataclass, replace
from typing import Any

from actors.machine import LEASE_S, Identity, PrepareRestart
from actors.operator.command import Command
from actors.ports import Ports
from actors.replica.messages import ChangeConfig, Propose, TransferLeadership
from actors.replica.state import PeerSettings, Replica
from actors.store_client import to_json
from argosy.control.call import plain
from argosy.control.handlers.unit.listings import rows
from argosy.host.host_actors import Environment, HostActors, boot, boot_agent, founding_snapshot
from argosy.host.stand_in.stand_in import TICK_S, StandIn
from argosy_core.rules.cluster.leases import is_large_fleet
from argosy_core.rules.records import AGENTS, ENDPOINTS, STATES, EndpointRecord, StateRecord, key_of
from argosy_core.rules.records.sides import side_of, unit_of
from argosy_core.store.keyspace import FORMAT
from argosy_core.store.protocol import EXTERNAL
from argosy_core.store.raft import Settings
from kernel.sim import Faults, SimDispatcher, SimMachine, World
from transport.router import CONTROL, agent_sender

from .etcd import EtcdCluster, SimEtcd
from .folders import Disk, SimFolders
from .indexes import build_indexes, lasting_differences
from .packed import packed_at_once
from .ports.ledger import ProcessLedger
from .ports.network import SimNetwork
from .ports.pauses import SimPauses
from .ports.processes import SimContainers, SimProcesses, Workloads
from .ports.replicated import SimReplicated, SimStorage
from .ports.volumes import SimVolumes
from .ports.warm_copies import SimWarmCopies

UNIT = """[Service]
ExecStart=/bin/serve
Restart=always
RestartSec=200ms
StartLimitBurst=0
TimeoutStopSec=1s
[X-Argosy]
Port=http
Announce=/services/%p
HealthCheck=http://:PORT/
HealthInterval=1s
OnPartition=stop
"""
CALM = UNIT.replace("Restart=always\n", "")
APART = UNIT.replace("[X-Argosy]", "[X-Fleet]\nConflicts=apart@*.service\n[X-Argosy]")
EVERYWHERE = UNIT.replace("[X-Argosy]", "[X-Fleet]\nGlobal=true\n[X-Argosy]")
#: Virtual seconds after healing until no unit has more than one copy, whatever its file says.
EXTRA_COPIES_S = LEASE_S + 8
#: Virtual seconds after healing within which every unit must run.
SETTLE_S = 60.0
#: In one of so many seeds, replicas pack their keys at once, and write and send snapshots in the compact format.
PACKED_EVERY = 4
#: Virtual seconds between two long turns of a busy host, in which its actors run.
BETWEEN_TURNS_S = 0.001


class FleetFailure(AssertionError):
    """An invariant was violated; the message has the seed and the last events."""


@dataclass
class Outcome:
    """What one run did."""

    trace: str
    steps: int
    starts: int
    moves: int
    packed: int  # keys in the sets of all replicas at the end
    compact: int  # replicas whose snapshot has the compact format then


class MemoryFile:
    """A private file that outlives crashes, as a disk does."""

    def __init__(self) -> None:
        self.data = b""

    def read(self) -> bytes:
        return self.data

    def write(self, data: bytes) -> None:
        self.data = data


class FleetMachine(SimMachine):
    """A machine with workloads, and with a keyring if it may vote."""

    def __init__(
        self, world: World, name: str, boot: Callable[[Any], Any], books: ProcessLedger, is_agent: bool
    ) -> None:
        super().__init__(world, name, boot)
        self.sender = agent_sender(name) if is_agent else name
        self.place = Workloads(self, books)
        self.place.accepts_writes = self._accepts_writes
        self.on_power_off = self._power_off
        self.storage: SimStorage | None = None
        self._stand_in: tuple[int, Any] = (0, None)  # and its life
        self._watched_life, self._watched_until = 0, 0.0
        self.keyring = None if is_agent else MemoryFile()

    def _accepts_writes(self, mount: str) -> bool:
        storage = self.storage
        clients = storage.clients.get(self.name, {}) if storage is not None and storage.answers(self.name) else {}
        working = (
            one for one, client in clients.items() if not client.problem and client.address not in storage.fenced
        )
        return any(mount.endswith(f"/{volume.label}") for volume in working)

    def _power_off(self) -> None:
        self.place.power_off()
        if self.storage is not None:
            self.storage.power_off(self.name)

    def stall(self, seconds: float) -> None:
        """The event loop computes for a while: actors, timers and frames wait, and the stand-in runs."""
        if self.alive and not self.paused:
            self.pause(seconds)
            self.watch(seconds + 1.0)

    def keep_busy(self, turn_s: float, seconds: float) -> None:
        """For ``seconds``, or until the host process ends, each turn of its event loop takes ``turn_s``."""
        world, life, end = self.world, self.life, self.world.now + seconds

        def turn() -> None:
            if self.life == life and world.now < end:
                self.stall(turn_s)
                world.call_later(turn_s + BETWEEN_TURNS_S, turn)

        turn()

    def watch(self, seconds: float) -> None:
        """Run the stand-in for a while, as the watchdog always does."""
        world, life, net = self.world, self.life, self.net
        self._watched_until = world.now + seconds
        if self._watched_life == life:
            return
        self._watched_life = life
        if self._stand_in[0] != life:
            self._stand_in = life, StandIn(self.host, lambda to, frame: net.send(to, CONTROL, frame), self.monotonic)
        stand_in = self._stand_in[1]

        def tick() -> None:
            if self.life != life or not self.alive:
                return
            if world.now >= self._watched_until:
                self.tap, self._watched_life = None, 0
                return
            self.tap = stand_in.see if stand_in.tick() else None
            world.call_later(TICK_S, tick)

        tick()


class Fleet:
    """``size`` machines with all their actors and ``units`` simulated workloads."""

    def __init__(
        self,
        seed: int,
        size: int,
        world: World,
        about: dict[str, dict[str, Any]] | None = None,
        agents: int = 0,
        standbys: int = 0,
        external: bool = False,
    ) -> None:
        """``about``: fields of the identity of machines, by name; ``agents``: machines without a vote besides;
        ``standbys``: how many of the machines are let in as learners, by :meth:`join`;
        ``external``: etcd keeps the log."""
        self.etcd = EtcdCluster(world) if external else None
        #: makes the slots of a machine, and says which version its next start is of
        self.slots_of: Callable[[SimMachine], Any] | None = None
        self.has_engines = False
        #: makes the port for images of a machine
        self.images_of: Callable[[SimMachine], Any] | None = None
        #: by machine; the host of one without an entry leaves its network alone
        self.networks: dict[str, SimNetwork] = {}
        self._about = about or {}
        self.settings = PeerSettings(
            raft=Settings(), snapshot_entries=200, trailing_entries=50, segment_bytes=64 * 1024
        )
        self.seed = seed
        self.world = world
        self.books = ProcessLedger(world)
        self.books.has_traffic = self._has_traffic
        self.members = {f"m{n}": (f"m{n}", f"m{n}", "") for n in range(1, size + 1)}
        self.founders = frozenset(list(self.members)[: size - standbys])
        self.agents = [f"a{n}" for n in range(1, agents + 1)]
        self.machines: list[FleetMachine] = []
        self.data: dict[str, dict[str, bytes]] = {}  # of volumes, by machine
        self.copied: dict[str, dict[str, bytes]] = {}  # by machine, the paths that have become volumes
        self.warm_copies: dict[str, SimWarmCopies] = {}  # by machine
        self.folders: dict[str, Disk] = {}  # shipped files, by machine
        self.repositories: dict[str, list[Any]] = {}  # backups with their data, by address
        self.storage = SimStorage()
        self.wanted: set[str] = set()
        #: whether some of its units keep running without a lease
        self.keep = False
        #: the flag of ``run_fleet`` for another kind of run
        self.replay = ""
        for name in (*self.members, *self.agents):
            is_agent = name in self.agents
            boot_host = self._boot_agent if is_agent else self._boot
            self.machines.append(FleetMachine(world, name, boot_host, self.books, is_agent))
        world.on_step = self._check

    def start(self) -> None:
        """Power on all machines; those without a vote are let in."""
        for machine in self.machines:
            if machine.name in self.founders:
                machine.start()
        for name in self.agents:
            self._admit(name)
        for machine in self.machines:
            if machine.name in self.agents:
                machine.start()

    def leader(self) -> FleetMachine | None:
        """The machine that leads in the highest term, if any does."""
        views = {machine: machine.host.raft.view for machine in self.machines if machine.alive}
        terms = {machine: view.raft.term for machine, view in views.items() if isinstance(view, Replica) and view.leads}
        return max(terms, key=terms.__getitem__, default=None)

    def add_networks(self) -> None:
        """Let every host change its machine's network, from its next start on."""
        self.networks = {machine.name: SimNetwork(number) for number, machine in enumerate(self.machines, 1)}

    def join(self, name: str) -> None:
        """What a voter has decided when another machine joins."""
        change = ChangeConfig("add_learner", name, self.members[name])
        self._until(lambda machine: machine.host.raft.ask(change, block=False), 30.0, f"{name} joins")
        next(machine for machine in self.machines if machine.name == name).start()

    def _admit(self, name: str) -> None:
        """What a voter writes when a machine without a vote joins."""
        record = to_json({"name": name, "address": name})
        self._until(
            lambda machine: machine.host.raft.ask(Propose(["put", AGENTS + name.encode(), record]), block=False),
            30.0,
            name,
        )

    def _ports(self, machine: SimMachine) -> tuple[Ports, Identity, Callable[[BaseException], None]]:
        processes = SimProcesses(machine, machine.place)
        slots = self.slots_of(machine) if self.slots_of is not None else None
        data = self.data.setdefault(machine.name, {})
        copied = self.copied.setdefault(machine.name, {})
        warm_copies = self.warm_copies.setdefault(machine.name, SimWarmCopies(self.repositories))
        volumes = SimVolumes(machine, data, self.repositories, self.storage, copied, warm_copies)
        containers = SimContainers(machine, machine.place) if self.has_engines else None
        ports = Ports(
            machine, machine, machine.disk, machine.net, processes, containers, slots, machine.keyring, volumes
        )  # type: ignore
        ports = replace(ports, files=SimFolders(machine, self.folders.setdefault(machine.name, {})))
        ports = replace(ports, warm_copies=warm_copies)
        ports = replace(ports, completeness=processes.completeness)
        machine.storage = self.storage
        ports = replace(
            ports, replicated=SimReplicated(machine, self.storage), pauses=SimPauses(machine, self.storage.paused)
        )
        if self.etcd is not None and machine.name in self.members:
            ports = replace(ports, etcd=SimEtcd(self.etcd, machine, self.world.random, self.world.faults.loss))
        if self.images_of is not None:
            ports = replace(ports, images=self.images_of(machine))
        role = "agent" if machine.name in self.agents else "voter"
        identity = Identity(machine.name, machine.name, machine.name, "http://host", machine.name, {}, role, "sim")
        if machine.name in self.networks:
            ports = replace(ports, network=self.networks[machine.name])
            identity = replace(identity, manages_network=True)
        identity = replace(identity, **self._about.get(machine.name, {}))

        def fatal(error: BaseException) -> None:
            machine.failure = error
            self.world.note(f"{machine.name} FATAL {error!r}")

        return ports, identity, fatal

    def _boot_agent(self, machine: SimMachine) -> HostActors:
        ports, identity, fatal = self._ports(machine)
        dispatcher = SimDispatcher(machine)
        seeds = {member: address for member, (_, address, _) in self.members.items()}
        booted = boot_agent(Environment("cluster", ports, dispatcher, dispatcher, None, fatal), identity, seeds)
        machine.net.on_link(booted.router.link_changed)  # type: ignore[union-attr]
        return booted

    def _boot(self, machine: SimMachine) -> HostActors:
        if not machine.disk.list():
            founding = {name: info for name, info in self.members.items() if name in self.founders}
            voters = self.founders if self.etcd is None else frozenset({EXTERNAL})
            name, data = founding_snapshot(founding, voters)
            machine.disk.install(name, data)
        dispatcher = SimDispatcher(machine)
        ports, identity, fatal = self._ports(machine)
        booted = boot(Environment("cluster", ports, dispatcher, dispatcher, None, fatal), identity, self.settings)
        machine.net.on_link(booted.router.link_changed)  # type: ignore[union-attr]
        return booted

    def _has_traffic(self, unit: str, machine: str, pid: int) -> bool:
        """Whether the store announces or routes to this process; False unless some replica is certain to be current."""
        voters = [one for one in self.machines if one.name in self.members]
        replicas = [one.host.raft.view for one in voters if one.alive]
        if len(replicas) < len(voters) or not all(isinstance(replica, Replica) for replica in replicas):
            return False
        newest = max(replicas, key=lambda replica: (replica.store.revision, replica.leads))
        item = newest.store.live.get(key_of(STATES, machine, unit_of(unit))) if newest.leads else None
        state = StateRecord.load(item.value) if item is not None else None
        if state is not None and state.side != side_of(unit):
            state = state.beside
        if state is None or state.pid != pid or state.endpoint is None:
            return False
        return bool(state.announce or (state.endpoint.routes and not state.endpoint.withdrawal))

    def _check(self) -> None:
        if violations := self.books.violations or self.storage.violations:
            raise FleetFailure(self.report(violations[0]))

    def report(self, what: str) -> str:
        """The failure, with everything needed to reproduce it."""
        lines = "\n".join(list(self.world.log)[-120:])
        return (
            f"{what}\nseed {self.seed}, {len(self.machines)} machines; replay: "
            f"python -m tests.sim.run_fleet --size {len(self.members)}"
            f"{f' --agents {len(self.agents)}' if self.agents else ''}{' --keep' if self.keep else ''}"
            f"{' --external' if self.etcd else ''}{self.replay and ' '}{self.replay}"
            f"{' --large' if is_large_fleet(len(self.agents)) else ''} --seed {self.seed}\n{lines}"
        )

    def command(self, verb: str, **args: Any) -> None:
        """Ask a random living host; its answer is not waited for (operators press Ctrl-C)."""
        alive = [m for m in self.machines if m.alive and m.name in self.members]
        if alive:
            host = self.world.random.choice(alive).host
            host.control.ask(Command(verb, args), block=False)

    def stop_host(self, machine: SimMachine) -> bool:
        """End a host process on purpose, as SIGTERM does; whether its machine keeps its lease meanwhile."""
        prepared = machine.host.machine.ask(PrepareRestart(), block=False)
        self.world.run_until(lambda: prepared.done, 5.0)
        machine.host.raft.tell(TransferLeadership())
        self.world.run(0.1)
        machine.crash(power=False)
        return bool(prepared.error is None and prepared.value)

    def do(self, verb: str, seconds: float = 30.0, **args: Any) -> Any:
        """Repeat a command until a host has executed it; the cluster must be healthy."""
        return self._until(
            lambda machine: machine.host.control.ask(Command(verb, args), block=False), seconds, f"{verb} {args}"
        )

    def _until(self, ask: Callable[[SimMachine], Any], seconds: float, what: str) -> Any:
        result: list[Any] = []
        refused: list[Any] = []

        def answered(future: Any) -> None:
            if future.error is None:
                result.append(future)
            else:
                refused.append(future.error)
                attempt_later()

        def attempt() -> None:
            alive = [m for m in self.machines if m.alive and not m.paused and m.name in self.members]
            if not alive:
                attempt_later()
                return
            machine, life = alive[0], alive[0].life
            ask(machine).on_done(answered)
            self.world.call_later(
                2.0, lambda: None if result or (machine.alive and machine.life == life) else attempt()
            )

        def attempt_later() -> None:
            self.world.call_later(0.5, attempt)

        attempt()
        if not self.world.run_until(lambda: bool(result), seconds):
            raise FleetFailure(self.report(f"{what} was not done within {seconds} s: {refused[-1:]}"))
        return result[0].value


def faults_of(world_seed: int) -> Faults:
    """Swarm testing: which faults this seed has, and at which rates."""
    import random

    draw = random.Random(world_seed * 7919 + 1)

    def maybe(value: float) -> float:
        return draw.random() * value if draw.random() < 0.6 else 0.0

    return Faults(
        loss=maybe(0.05),
        duplicate=maybe(0.05),
        reorder=maybe(0.1),
        delay_s_max=0.002 + maybe(0.03),
        disk_s_max=0.002 + maybe(0.01),
        disk_stall=maybe(0.02),
        disk_stall_s_max=0.5,
        clock_rate_spread=maybe(0.02),
        clock_offset_s_max=maybe(30.0),
    )


def play(
    seed: int, size: int = 3, rounds: int = 14, agents: int = 0, keep: bool = False, external: bool = False
) -> Outcome:
    """One run of a seed; raises :class:`FleetFailure` when an invariant is violated.

    ``keep``: web@ and calm@ keep running without a lease, as units do by default. ``external``: etcd keeps the log.
    """
    own = "OnPartition=stop\n" if keep else ""
    is_packed = seed % PACKED_EVERY == 2
    with packed_at_once() if is_packed else nullcontext(), World(seed, faults_of(seed)) as world:
        fleet = Fleet(seed, size, world, agents=agents, external=external)
        if is_packed:
            fleet.settings = replace(fleet.settings, snapshot_entries=20, trailing_entries=3)
        fleet.keep = keep
        fleet.start()
        fleet.do(
            "unit.submit",
            files=[
                {"name": "web@.service", "content": UNIT.replace(own, "")},
                {"name": "apart@.service", "content": APART},
                {"name": "calm@.service", "content": CALM.replace(own, "")},
            ],
            replace=False,
        )
        names = ["web@1", "web@2", "web@3", "apart@1", "apart@2", "calm@1", "calm@2"]
        fleet.do("unit.start", units=names, no_block=True)
        fleet.wanted = {f"{n}.service" for n in names}
        fleet.books.kept = {unit for unit in fleet.wanted if keep and not unit.startswith("apart@")}
        world.run(6.0)
        build_indexes(fleet)
        for _ in range(rounds):
            _disturb(fleet)
            world.run(0.3 + world.random.random() * 4)
        _heal(fleet)
        _await_settled(fleet)
        _check_announcements(fleet)
        if differences := lasting_differences(fleet):
            raise FleetFailure(fleet.report(f"an index differs from its recomputation: {differences[0]}"))
        replicas = _check_replicas(fleet)
        packed = sum(replica.store.live.sets.count for replica in replicas)
        compact = sum(one.store.is_compact and one.snapshot_revision >= one.store.live[FORMAT].mod for one in replicas)
        moves = fleet.books.starts - len(names)
        return Outcome(world.trace, world.steps, fleet.books.starts, moves, packed, compact)


#: What may happen to machines and units.
KINDS = (
    *("power", "process", "restart", "pause", "cut", "one-way", "heal"),
    *("kill", "command", "bounce", "workload", "shim", "link"),
)


def _disturb(fleet: Fleet) -> None:
    world = fleet.world
    draw = world.random
    machine = draw.choice(fleet.machines)
    kind = draw.choice(KINDS)
    if kind in ("power", "process") and machine.alive:
        machine.crash(power=kind == "power")
        away = draw.random() * (8 if kind == "power" else 3)
        world.call_later(away, lambda: machine.alive or machine.start())
    elif kind == "restart" and machine.alive:
        fleet.stop_host(machine)
        world.call_later(draw.random() * 8, lambda: machine.alive or machine.start())
    elif kind == "pause":
        seconds = draw.random() * 8
        (machine.stall if int(seconds * 1000) % 2 else machine.pause)(seconds)
    elif kind == "cut":
        world.partition({machine.name})
    elif kind == "one-way":
        other = draw.choice(fleet.machines)
        world.cut = world.cut | {(machine.name, other.name)}
        world.note(f"cut {machine.name} -> {other.name}")
    elif kind == "heal":
        world.heal()
    elif kind == "kill" and machine.alive:
        boxes = machine.host.system.mailboxes()
        box = boxes[draw.randrange(len(boxes))]
        world.note(f"kill actor {box.path}")
        box.ref.kill()
    elif kind == "command":
        unit = draw.choice(sorted(fleet.wanted))
        verb = draw.choice(["unit.restart", "unit.stop", "unit.unload", "unit.start"])
        world.note(f"{verb} {unit}")
        fleet.command(verb, units=[unit], no_block=True)
    elif kind == "bounce":  # unloaded and started again before the first copy can have ended
        unit = draw.choice(sorted(fleet.wanted))
        world.note(f"bounce {unit}")
        at = 0.0
        for verb in ("unit.unload", "unit.start") * 4:
            world.call_later(at, lambda verb=verb: fleet.command(verb, units=[unit], no_block=True))  # type: ignore[misc]
            at += draw.random() * 0.1
    elif kind in ("workload", "shim", "link") and machine.alive:
        shims = sorted(machine.place.shims)
        if shims:
            unit = draw.choice(shims)
            shim = machine.place.shims[unit]
            world.note(f"{kind} of {unit} on {machine.name}")
            if kind == "shim":
                shim.die()
            elif kind == "link":
                shim.lose_link(draw.random())
            elif shim.main is not None:
                shim.end(0)


def _heal(fleet: Fleet) -> None:
    world = fleet.world
    world.heal()
    world.healed = True
    for machine in fleet.machines:
        if not machine.alive:
            machine.start()
    world.run(EXTRA_COPIES_S)
    copies = {unit: sorted(where) for unit, where in fleet.books.running.items() if len(where) > 1}
    if copies:
        raise FleetFailure(fleet.report(f"{EXTRA_COPIES_S:g} s after healing there are extra copies: {copies}"))
    fleet.books.kept = set()
    for machine in fleet.machines:
        if machine.failure is not None:
            raise FleetFailure(fleet.report(f"{machine.name} ended: {machine.failure!r}"))
    fleet.do("unit.start", units=sorted(fleet.wanted), no_block=True)


def _await_settled(fleet: Fleet) -> None:
    def settled() -> bool:
        running = {u for u, where in fleet.books.running.items() if where}
        return running == fleet.wanted and all(
            row["active"] == "active" and row["health"] == "passing"
            for row in _rows(fleet)
            if row["unit"] in fleet.wanted
        )

    if not fleet.world.run_until(settled, SETTLE_S):
        running = {u: w for u, w in fleet.books.running.items() if w}
        raise FleetFailure(fleet.report(f"not settled: running {running}, listed {_rows(fleet)}"))
    homes = [m for u, where in fleet.books.running.items() if u.startswith("apart@") for m in where]
    if len(set(homes)) != len(homes):
        raise FleetFailure(fleet.report(f"units that conflict are on one machine: {homes}"))


def _check_announcements(fleet: Fleet) -> None:
    """The store has the announcements and endpoint records that the states of units name, and no others."""
    live = fleet.machines[0].host.raft.view.store.live
    states = [StateRecord.load(item.value) for key, item in live.items() if key.startswith(STATES)]
    named = {name: address for state in states for name, address in state.announce.items()}
    stored = {key.decode(): item.value.decode() for key, item in live.items() if key.startswith(b"/services/")}
    if stored != named:
        raise FleetFailure(fleet.report(f"the store announces {stored}, the states of units {named}"))
    wanted = {e.key: e for state in states if (e := state.endpoint) is not None}
    records = {key: EndpointRecord.load(item.value) for key, item in live.items() if key.startswith(ENDPOINTS)}
    if records != wanted:
        raise FleetFailure(fleet.report(f"the store has the endpoints {records}, the states of units {wanted}"))
    for key, record in records.items():
        if live[key].lease != live[key_of(STATES, record.machine, record.unit)].lease:
            raise FleetFailure(fleet.report(f"{record} is not bound to the lease of its unit's state"))
    if not set(stored.values()) <= {record.announcement for record in records.values()}:
        raise FleetFailure(fleet.report(f"the store announces {stored}, but has the endpoints {records}"))


def _check_replicas(fleet: Fleet) -> list[Replica]:
    """All have the same keys; the hash cannot tell that, since it covers what was written, not what is kept."""
    views = [machine.host.raft.view for machine in fleet.machines if machine.name in fleet.members]
    replicas = [view for view in views if isinstance(view, Replica)]
    revision = min(replica.store.revision for replica in replicas)
    contents = [replica.store.range(b"", b"", revision) for replica in replicas if replica.store.compacted <= revision]
    if any(content != contents[0] for content in contents):
        raise FleetFailure(fleet.report(f"the replicas differ at revision {revision}"))
    return replicas


def _rows(fleet: Fleet) -> list[dict[str, Any]]:
    control = fleet.machines[0].host.control._mailbox.actor
    return plain(rows(control.fleet, sorted(control.fleet.stored_units()))) if control is not None else []
