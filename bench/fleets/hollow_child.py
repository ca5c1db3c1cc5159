"""The processes of a hollow fleet: a voter, or a share of its machines.

Each of them is the real code on real links; only what the units would run is simulated, as in Kubernetes'
hollow nodes.  Every start and end of a workload is a line of the process's journal: the time, ``+`` or ``-``, the
unit and the machine.  Voters also note their elections, the ends of leases and those of deployments, with ``!``.

``python -m bench.fleets.hollow_child voter HOME JOURNAL`` or ``... machines FOLDER JOURNAL FIRST END``; the machines of
the latter lose power when their numbers are written to its standard input, one a line.
"""

from __future__ import annotations

import asyncio
import gc
import math
import os
import random
import socket
import ssl
import sys
import time
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, cast

import uvloop

import actors.agent.agent
import actors.figures.monitor
import actors.local.lease
import argosy.host.host_actors
from actors.agent.server import LEASE_MS_LONGEST, LEASE_MS_PER_AGENT
from actors.machine import Identity
from actors.ports import Ports
from actors.replica.messages import LeaderChanged
from actors.store_client import StoreClient
from argosy.cli.output.host_log import log_to_stderr
from argosy.drivers.machine import descriptors, garbage_collector
from argosy.drivers.machine.clock import RealClock, RealRng
from argosy.host import process as host_process
from argosy.host.config import load
from argosy.host.host_actors import Environment, boot_agent
from argosy.host.membership import Membership
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.cluster.leases import KEEP_ALIVE_S, LARGE_FLEET, LEASE_S, RESTING_SHARE
from argosy_core.rules.figures.board import interval_s
from argosy_core.rules.records import ALIVE, name_in
from argosy_core.store.store import Item
from kernel.actor import Ref, handles
from kernel.dispatch import LoopDispatcher, PoolDispatcher
from kernel.sim import SimMachine, SimTimer, World
from tests.sim.ports.ledger import ProcessLedger
from tests.sim.ports.processes import SimProcesses, Workloads
from tests.sim.ports.volumes import SimVolumes
from transport import ca, tls
from transport.handshake import AGENT
from transport.tcp import BACKLOG_MAX, TcpNet

from .. import defects
from . import sampling
from .bare_units import BareMachine
from .hollow_ports import HollowMeter
from .pacing import PacedMachine, Pacer

#: Names the files for profiles of each process, which SIGUSR1 begins and SIGUSR2 ends.
PROFILE_VARIABLE = "BENCH_PROFILE"
#: How many times slower than real the clocks of all hosts run, so that a busy machine can simulate a large fleet.
SLOWER = float(os.environ.get("BENCH_SLOWER", "1"))
#: Whether the machines have no supervisors.
IS_BARE = os.environ.get("BENCH_BARE") == "1"
#: The machines of the whole fleet.
FLEET = int(os.environ.get("BENCH_FLEET", "0"))
#: Machines of a process that may be joining at a time: voters that are asked by all at once answer none in time.
JOINING_MAX = 16
#: What voters note in their journals.
ELECTED, EXPIRED = "elected", "expired"
RELEASED, RELEASE_FAILED = "released", "release-failed"
#: Seconds between two writes of the journal.
_FLUSH_S = 0.05


def machine_id(number: int) -> str:
    """The id of a hollow machine."""
    return f"{number:032x}"


def renewal_s(machines: int) -> float:
    """Seconds between two renewals of a machine without exclusive units, in a fleet of this size."""
    lease_s = max(LEASE_S, min(machines * LEASE_MS_PER_AGENT, LEASE_MS_LONGEST) / 1000)
    return KEEP_ALIVE_S * (math.ceil(lease_s * RESTING_SHARE / KEEP_ALIVE_S) if machines >= LARGE_FLEET else 1)


def slow_now() -> float:
    """Seconds of the monotonic clock, as the hosts see it."""
    return time.monotonic() / SLOWER


class SlowClock(RealClock):
    """The clocks of a host."""

    def __init__(self) -> None:
        self._offset = time.time() - slow_now()

    def monotonic(self) -> float:
        return slow_now()

    def wall(self) -> float:
        return self._offset + slow_now()


class SlowLoop:
    """What a dispatcher needs of an event loop; its timers take longer."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self.call_soon = loop.call_soon
        self.call_soon_threadsafe = loop.call_soon_threadsafe

    def call_later(self, delay: float, action: Callable[[], None]) -> asyncio.TimerHandle:
        """Call after so many seconds of the hosts' clocks."""
        return self._loop.call_later(delay * SLOWER, action)


def slow_dispatcher(loop: asyncio.AbstractEventLoop) -> LoopDispatcher:
    """Runs the actors, and keeps their time; no subclass, since the class may be compiled."""
    dispatcher = LoopDispatcher(cast(asyncio.AbstractEventLoop, SlowLoop(loop)))
    dispatcher.clock = slow_now
    return dispatcher


class RealTime(World):
    """The simulator's world, in the time of an event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(0)
        self._loop = loop
        self.random = random.Random()

    @property
    def now(self) -> float:
        return slow_now()

    def call_later(self, delay_s: float, action: Callable[[], None]) -> SimTimer:
        timer = SimTimer(action)
        self._loop.call_later(max(0.0, delay_s) * SLOWER, lambda: None if timer.cancelled else action())
        return timer

    def note(self, text: str) -> None:
        """Nobody replays a benchmark."""


class Journal(ProcessLedger):
    """Writes down which workload runs where."""

    def __init__(self, world: World, loop: asyncio.AbstractEventLoop, path: str) -> None:
        super().__init__(world)
        self._file = open(path, "a", encoding="ascii")  # noqa: SIM115 - until the process ends
        self._loop = loop
        self._flush()

    def _flush(self) -> None:
        self._file.flush()
        self._loop.call_later(_FLUSH_S, self._flush)

    def started(self, unit: str, machine: str, fence: int) -> None:
        """A main process begins."""
        if unit not in self.everywhere:
            self._file.write(f"{time.monotonic():.6f} + {unit} {machine}\n")

    def ended(self, unit: str, machine: str) -> None:
        """A main process is gone."""
        if unit not in self.everywhere:
            self._file.write(f"{time.monotonic():.6f} - {unit} {machine}\n")

    def note(self, what: str, machine: str) -> None:
        """Something has happened to a machine."""
        self._file.write(f"{time.monotonic():.6f} ! {what} {machine}\n")
        self._file.flush()


class Observer(StoreClient):
    """Notes in a voter's journal when it is elected, and when the lease of a machine or a deployment has ended."""

    def __init__(self, raft_ref: Ref, name: str, journal: Journal) -> None:
        super().__init__(raft_ref)
        self._name = name
        self._journal = journal

    def on_start(self) -> None:
        self.system.subscribe(LeaderChanged, self.actor_ref)
        self.mirror(ALIVE, on_change=self._on_alive)
        self.mirror(APPS, on_change=self._on_application)

    @handles(LeaderChanged)
    def _on_leader(self, message: LeaderChanged) -> None:
        if message.leading:
            self._journal.note(ELECTED, self._name)

    def _on_alive(self, key: bytes, item: Item | None, before: Item | None) -> None:
        if item is None:
            self._journal.note(EXPIRED, name_in(ALIVE, key))

    def _on_application(self, key: bytes, item: Item | None, before: Item | None) -> None:
        if item is not None and (record := AppRecord.load(item.value)).deployment is None:
            release = record.releases[-1]
            outcome = RELEASE_FAILED if release.failure else RELEASED
            self._journal.note(outcome, f"{name_in(APPS, key)}:{release.number}")


def _workplace(loop: asyncio.AbstractEventLoop, name: str, books: ProcessLedger) -> tuple[SimMachine, Workloads]:
    """What simulates the workloads of one machine."""
    machine = SimMachine(books.world, name, lambda _: None)
    machine.alive = True
    return machine, Workloads(machine, books)


# -- voters ------------------------------------------------------------------------------------------


def voter(home: Path, journal: str, kind: type[Machines]) -> int:
    """What ``argosy start`` does, with simulated workloads and without an engine."""

    class HollowHost(host_process.HostProcess):
        """A host whose units run nothing."""

        def _ports(self, rng: RealRng, keyring: Any) -> Ports:
            self._books = Journal(RealTime(self._loop), self._loop, journal)
            machine, place = _workplace(self._loop, self.config.name, self._books)
            ports = super()._ports(rng, keyring)
            ports = replace(ports, clock=SlowClock(), processes=SimProcesses(machine, place), containers=None)
            return kind.equip_voter(self.config.name, ports)

        async def start(self) -> None:
            await super().start()
            if self.actors.scheduler is not None:
                self.actors.system.spawn(Observer, self.actors.raft, self.config.name, self._books, name="observer")
            if PROFILE_VARIABLE in os.environ:
                sampling.profile_on_signal(self._loop, f"{os.environ[PROFILE_VARIABLE]}.{self.config.name}")

    host_process.HostProcess = HollowHost  # type: ignore[misc]  # the function that serves a host has no other way in
    host_process.LoopDispatcher = slow_dispatcher  # type: ignore[misc]  # as above
    log_to_stderr()
    return host_process.run(load(str(home / "host.toml"), {"engine": f"unix://{home.absolute()}/no-engine"}))


# -- machines ----------------------------------------------------------------------------------------


class _PacedBareMachine(BareMachine, PacedMachine):
    """A machine without supervisors that takes its placements in turn."""


class Machines:
    """The machines of this process: each has its own certificate, links and actors."""

    def __init__(self, folder: Path, journal: str) -> None:
        self._loop = asyncio.get_running_loop()
        identity = folder / "m1" / "identity"
        self._authority = (identity / "ca.crt").read_bytes(), (identity / "ca.key").read_bytes()
        member = Membership.load(folder / "m1")
        assert member is not None
        self._cluster = member.cluster
        self._seeds = {
            known.machine: load(str(home / "host.toml"), {}).transport
            for home in sorted(folder.glob("m?"))
            if (known := Membership.load(home)) is not None
        }
        self._books = Journal(RealTime(self._loop), self._loop, journal)
        self._dispatcher, self._pool = slow_dispatcher(self._loop), PoolDispatcher("hollow")
        self._running: dict[int, tuple[TcpNet, Any, Workloads]] = {}
        self._listeners: dict[int, socket.socket] = {}
        PacedMachine.pacer, BareMachine.books = Pacer(self._loop, self._dispatcher), self._books
        argosy.host.host_actors.Machine = (
            _PacedBareMachine if IS_BARE else PacedMachine
        )  # boot_agent has no other way in
        # A real machine also wakes between its messages, at no cost to the voters.
        actors.local.lease.KEEP_ALIVE_S = renewal_s(FLEET)
        actors.agent.agent.PROBE_S = actors.agent.agent.VOTERS_S  # its kernel still probes once a second
        actors.figures.monitor.SAMPLE_S = interval_s(FLEET)  # type: ignore[attr-defined]

    async def start(self, first: int, end: int) -> None:
        """Start machines one after another, each when few others lack their lease or a link."""
        joining: list[int] = []
        for number in range(first, end):
            self._start(number)
            joining.append(number)
            while len(joining) >= JOINING_MAX:
                await asyncio.sleep(0.02)
                joining = [one for one in joining if not self._has_joined(one)]

    def _has_joined(self, number: int) -> bool:
        net, host_actors, _ = self._running[number]
        return bool(host_actors.machine.view.held) and net.counters.connects >= len(self._seeds)

    def _start(self, number: int) -> None:
        machine, name, rng = machine_id(number), f"hollow{number}", RealRng()
        net = TcpNet(
            self._loop, self._cluster, machine, rng.token(), rng.below, None, self._client_tls(machine), role=AGENT
        )
        place_machine, place = _workplace(self._loop, name, self._books)
        processes, volumes = SimProcesses(place_machine, place), SimVolumes(place_machine, {})
        meter = HollowMeter(partial(self._units_of, number))
        ports = Ports(SlowClock(), rng, place_machine.disk, net, processes, volumes=volumes, meter=meter)
        ports, metadata = self.equip(number, ports)
        environment = Environment(self._cluster, ports, self._dispatcher, self._pool, None, self._fatal)
        identity = Identity(machine, name, self._listen(number), "", "127.0.0.1", metadata, AGENT, "hollow")
        if ports.network is not None:
            # The scheduler counts no addresses on a machine that it sees on loopback; this short form hides that.
            identity = replace(identity, manages_network=True, address=identity.address.replace("127.0.0.2", "127.2"))
        host_actors = boot_agent(environment, identity, self._seeds)
        net.on_link(host_actors.router.link_changed)
        self._running[number] = net, host_actors, place

    def _listen(self, number: int) -> str:
        """Open a port for the leader's knocks, on an address whose ports the links do not use up."""
        listener = self._listeners[number] = socket.create_server(("127.0.0.2", 0), backlog=BACKLOG_MAX)
        listener.setblocking(False)

        def accept() -> None:
            with suppress(OSError):
                while True:
                    listener.accept()[0].close()

        self._loop.add_reader(listener.fileno(), accept)
        return "{}:{}".format(*listener.getsockname())

    def _units_of(self, number: int) -> Collection[str]:
        machine = self._running[number][1].machine.actor_inbox.actor if number in self._running else None
        return machine._units if machine is not None else ()

    def equip(self, number: int, ports: Ports) -> tuple[Ports, dict[str, str]]:
        """The ports and the labels of a machine."""
        return ports, {}

    @staticmethod
    def equip_voter(name: str, ports: Ports) -> Ports:
        """The ports of a voter of such machines."""
        return ports

    def _client_tls(self, machine: str) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.check_hostname = False
        tls.use(context, ca.issue(*self._authority, machine, AGENT))
        return context

    @staticmethod
    def _fatal(error: BaseException) -> None:
        print(f"a machine cannot go on: {error}", file=sys.stderr, flush=True)

    def power_off(self, number: int) -> None:
        """The machine loses power."""
        net, host_actors, place = self._running.pop(number)
        with self._listeners.pop(number) as listener:
            self._loop.remove_reader(listener.fileno())
        if IS_BARE:
            host_actors.machine.actor_inbox.actor.power_off()
        host_actors.system.crash()
        place.machine.alive = False
        place.power_off()
        self._loop.create_task(net.close())

    def read_orders(self) -> None:
        """Standard input can be read."""
        for line in os.read(0, 1 << 20).split():
            self.obey(line)

    def obey(self, order: bytes) -> None:
        """Cut the power of the machine with this number."""
        self.power_off(int(order))


async def machines(folder: Path, journal: str, first: int, end: int, kind: type[Machines]) -> None:
    """Run a share of the machines until the process is killed."""
    descriptors.raise_limit()
    gc.set_threshold(100_000, 50, 100)  # a third of the time went into collections while the machines started
    share = kind(folder, journal)
    await share.start(first, end)
    gc.collect()
    gc.freeze()
    gc.callbacks.append(garbage_collector.Freezer())
    asyncio.get_running_loop().add_reader(0, share.read_orders)
    if PROFILE_VARIABLE in os.environ:
        sampling.profile_on_signal(asyncio.get_running_loop(), f"{os.environ[PROFILE_VARIABLE]}.machines{first}")
    await asyncio.Event().wait()


def main(role: str, place: str, journal: str, *numbers: str, kind: type[Machines] = Machines) -> int:
    """The command."""
    if role == "voter":
        return voter(Path(place), journal, kind)
    defects.log_warnings()
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(machines(Path(place), journal, *map(int, numbers), kind))
    return 0


if __name__ == "__main__":
    raise SystemExit(main(*sys.argv[1:]))
