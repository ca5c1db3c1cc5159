"""Whole hosts that stall: paused processes, frozen and slow disks, and packet loss, mixed with real deaths.

Beside the invariants of ``fleet.py``: no healthy unit ends without need, the units of a dead machine run elsewhere in
time, and a stall is not waited for beyond its limit.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from unittest import mock

from actors.agent import agent, server
from argosy_core.rules.cluster.leases import LEASE_S
from argosy_core.rules.cluster.stalls import STALL_S_MAX
from kernel.sim import Faults, World

from .disk import HeldWrites
from .fleet import FleetFailure, FleetMachine
from .large import large_rules
from .stage import Stage

SERVICE = "Restart=always\n[X-Fleet]\nMachineMetadata=for={machines}\n[X-Argosy]\nPort=http\n{more}"
#: The machines of the exclusive unit, which lose their leases when they stall.
STRICT = ("a1", "a2")
#: Virtual seconds within which the units of a dead machine run again, and all units after the last fault.
FAILOVER_S, SETTLE_S = LEASE_S + 1.0, 60.0
#: Virtual seconds more for a host that hangs: the limit, on a slow clock and after the longest lease.
HUNG_S = 1.03 * (STALL_S_MAX + server.LEASE_MS_LONGEST / 1000)
#: Virtual seconds within which an agent notices that the open request of its stream was lost.  The simulator loses
#: whole frames, which a real link does only when its queue is full.
LOST_FRAME_S = agent.VOTERS_S + agent.POLL_S
#: One of so many seeds is long: more and longer faults, and at the end a host that hangs beyond the limit.
LONG_EVERY = 25
#: In every so many seeds, the fleet counts as large; in the odd ones of these, its leases are long.
LARGE_EVERY = 3


def freeze_disk(machine: FleetMachine, seconds: float) -> None:
    """No write ends, and the event loop waits in its next write to the lease file."""
    world, held = machine.world, HeldWrites(machine, "")
    world.note(f"the disk of {machine.name} freezes for {seconds:.1f} s")
    machine.pause(seconds)
    world.call_later(seconds, held.release)


class Stalls(Stage):
    """A service of six instances, and an exclusive one on machines of its own."""

    def __init__(self, world: World, seed: int, size: int) -> None:
        names = [*(f"m{number}" for number in range(1, size + 1)), *STRICT, "a3"]
        about = {name: {"metadata": {"for": "solo" if name in STRICT else "web"}} for name in names}
        super().__init__(world, seed, size, None, len(STRICT) + 1, **about)
        self.fleet.replay = "--stalls"
        self.units = {"solo", *(f"web@{number}" for number in range(1, 7))}
        self._may_end: set[tuple[str, str]] = set()  # copies whose machine or host process has died
        self._calm_at = 0.0  # when the last fault is over
        self._whole_at = 0.0  # when the agents have noticed every lost frame
        self._disturbed: dict[str, float] = {}  # by machine or by kind of fault, until when
        self.wait(lambda: [row["state"] for row in self.fleet.do("machine.list")] == ["ready"] * len(names))
        solo = SERVICE.format(machines="solo", more="OnPartition=stop\n")
        self.put(web_=SERVICE.format(machines="web", more=""), solo=solo)
        self.fleet.books.kept = {f"{unit}.service" for unit in self.units - {"solo"}}
        self.do("unit.start", *sorted(self.units))
        self.fleet.books.on_end = self._on_end

    def _on_end(self, unit: str, machine: str) -> None:
        if (unit, machine) not in self._may_end and unit != "solo.service":
            self.fleet.books.violations.append(f"{self.world.now:.4f}: {unit} ends on {machine} without need")
        self._may_end.discard((unit, machine))

    def _give_up(self, machine: FleetMachine) -> list[str]:
        """The units of a machine, which may end there from now on; so may those that it is starting."""
        self._may_end |= {(unit, machine.name) for unit in machine.place.shims}
        return [unit for unit in self.units if self.where(unit) == machine.name]

    def _begins(self, what: str, seconds: float, end: Callable[[], object] = lambda: None) -> bool:
        """One fault of a kind, or of a machine, at a time; a machine then gets a moment to renew its lease."""
        if self._disturbed.get(what, 0.0) > self.world.now:
            return False
        self._disturbed[what] = self.world.now + seconds + 1.0
        self._calm_at = max(self._calm_at, self._disturbed[what])
        self.world.call_later(seconds, end)
        return True

    def disturb(self, longest_s: float) -> None:
        """Begin one more fault."""
        world, faults, draw = self.world, self.world.faults, self.world.random
        machine, seconds = draw.choice(self.fleet.machines), 2 + draw.random() * (longest_s - 2)
        kind = draw.choice(("pause", "pause", "busy", "frozen", "slow", "loss", "power", "process"))
        if kind == "slow":
            if self._begins(kind, seconds, lambda: self._set_disks(0.0, 0.002)):
                self._set_disks(0.5, 1.5)
        elif kind == "loss":
            if self._begins(kind, seconds, lambda: setattr(faults, "loss", 0.0)):
                world.note(f"a fifth of all packets is lost for {seconds:.1f} s")
                faults.loss = 0.2
                self._whole_at = world.now + seconds + LOST_FRAME_S
        elif kind in ("power", "process"):
            if self._begins(machine.name, seconds, machine.start):
                self._give_up(machine)
                machine.crash(power=kind == "power")
        elif self._begins(machine.name, seconds):
            stalls = {"pause": machine.pause, "busy": machine.stall, "frozen": lambda s: freeze_disk(machine, s)}
            stalls[kind](seconds)

    def _set_disks(self, least_s: float, most_s: float) -> None:
        self.world.note(f"writes take {least_s} to {most_s} s")
        self.world.faults.disk_s_min, self.world.faults.disk_s_max = least_s, most_s

    def settle(self, aftermath_s: float = 0.0) -> None:
        """Wait until all faults and their aftermath are over, and each unit runs once."""
        self.world.run(max(self._calm_at - self.world.now, 0.0) + aftermath_s)
        running = self.fleet.books.running

        def is_settled() -> bool:
            is_whole = all(row["state"] == "ready" and not row["problems"] for row in self.fleet.do("machine.list"))
            return is_whole and self.running() == self.units and all(len(where) == 1 for where in running.values())

        self.wait(is_settled, SETTLE_S)
        self._may_end.clear()

    def lose(self, how: str) -> None:
        """A machine with units dies, or its host process dies or hangs for good; they must move in time."""
        self.world.run(max(self._whole_at - self.world.now, 0.0))
        homes = sorted({self.where(unit) for unit in self.units - {"solo"}})
        machine = self.machine(self.world.random.choice(homes))
        seconds = FAILOVER_S + HUNG_S * (how == "hang") + 1.5 * (machine is self.fleet.leader())
        units = self._give_up(machine)
        if how == "hang":
            machine.pause(seconds)
        else:
            machine.crash(power=how == "power")
        self._begins(machine.name, seconds, lambda: machine.alive or machine.start())
        running = self.fleet.books.running
        if not self.world.run_until(
            lambda: all(running[f"{u}.service"].keys() - {machine.name} for u in units), seconds
        ):
            raise FleetFailure(self.fleet.report(f"the units of {machine.name} have not moved within {seconds:g} s"))


@contextmanager
def large_fleet(lease_ms: int = server.LEASE_MS_LONGEST) -> Iterator[None]:
    """Let one agent make a fleet large, with leases of at least this length."""
    with mock.patch.object(server, "LEASE_MS_PER_AGENT", lease_ms), large_rules():
        yield


def play(seed: int, size: int = 3) -> None:
    """One run of a seed; raises :class:`FleetFailure` when an invariant is violated."""
    is_large = seed % LARGE_EVERY == 0
    is_long = seed % LONG_EVERY == 9
    rounds, gap_s, longest_s = (12, 6.0, 30.0) if is_long else (6, 3.0, 20.0 if is_large else 10.0)
    leases = large_fleet(server.LEASE_MS_LONGEST if seed % 2 else 0) if is_large else nullcontext()
    with leases, World(seed, Faults(clock_rate_spread=0.02)) as world:
        stalls = Stalls(world, seed, size)
        try:
            for _ in range(rounds):
                stalls.disturb(longest_s)
                world.run(world.random.random() * gap_s)
            stalls.settle(LEASE_S)
            stalls.lose("hang" if is_long else ("power", "process")[seed % 2])
            stalls.settle()
        finally:
            stalls.fleet.books.on_end = None
