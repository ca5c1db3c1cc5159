"""Simulated use of memory: machines measure it, and kill their largest container when it exceeds what they have."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from signal import SIGKILL

from argosy_core.rules.figures.port import Measurement, Target
from argosy_core.rules.figures.series import Grid, Subject
from argosy_core.rules.figures.values import Disk, MachineFigures, UnitFigures
from argosy_core.rules.workloads import Ended
from kernel.errors import Failed
from kernel.sim import SimMachine, World

from ..containers import Container, Containers
from .model import GIB, MIB, Server

#: What a machine uses for itself, and what an ordinary container uses.
_SYSTEM_BYTES = 200 * MIB
_CONTAINER_BYTES = 40 * MIB
#: Virtual seconds for which a machine may use more than it has.
_KILLER_S = 2.0
#: The figures of the ingress and of each storage daemon, which are part of what a machine uses for itself.
_DAEMON = UnitFigures(cpu=0.1, memory_bytes=20 * MIB)
_DISK = Disk("/", ("data",), size_bytes=200 * GIB, free_bytes=180 * GIB, used=0.1)
_FULL_DISK = Disk("/", ("data",), size_bytes=200 * GIB, free_bytes=0, used=1.0)


def oom_kill(shim, unit: str, machine: str) -> None:
    """End a unit's main process as the kernel does when memory runs out."""
    shim.ends["main"] = Ended(shim.main.step, main=True, signal=int(SIGKILL), oom=True)
    shim.main = None
    shim.workloads.ledger.ended(unit, machine)
    shim.emit(shim.ends["main"])
    shim.end(SIGKILL)


class Memory:
    """The memory of all machines."""

    def __init__(self, world: World, servers: Mapping[str, Server], containers: Containers) -> None:
        self._world = world
        self._servers = servers
        self._containers = containers
        #: the bytes that each container of an application uses, unless it is an ordinary one
        self.appetites: dict[str, int] = {}
        #: whether any container has been killed
        self.is_exceeded = False
        #: whether all containers have shrunk to the ordinary size
        self.is_relieved = False
        self._kill_excess()

    def use_of(self, application: str) -> int:
        return _CONTAINER_BYTES if self.is_relieved else self.peak_of(application)

    def peak_of(self, application: str) -> int:
        return self.appetites.get(application, _CONTAINER_BYTES)

    def size(self, machine: str) -> int:
        return self._servers[machine].gib * GIB

    def users(self, machine: str) -> list[Container]:
        return [container for container in self._containers.running() if container.machine == machine]

    def used(self, machine: str) -> int:
        return _SYSTEM_BYTES + sum(self.use_of(container.application) for container in self.users(machine))

    def victim(self, machine: str) -> Container | None:
        """Return the container that a machine is about to kill."""
        if self.used(machine) <= self.size(machine):
            return None
        return max(self.users(machine), key=lambda container: self.use_of(container.application))

    def _kill_excess(self) -> None:
        for victim in filter(None, map(self.victim, self._servers)):
            self.is_exceeded = True
            oom_kill(self._containers.shim_of(victim), victim.unit, victim.machine)
        self._world.call_later(_KILLER_S, self._kill_excess)


class SimMeter:
    """The port that measures one machine. It keeps no series."""

    def __init__(self, machine: SimMachine, memory: Memory) -> None:
        self._machine = machine
        self._memory = memory

    def note_requests(self, rates: object) -> None:
        pass

    def measure(self, targets: Sequence[Target], done: Callable[..., None]) -> None:
        memory = self._memory
        name = self._machine.name
        size = memory.size(name)
        units = {target.unit: _DAEMON for target in targets if target.is_running and target.unit.startswith("argosy-")}
        units |= {
            container.unit: UnitFigures(cpu=0.1, memory_bytes=min(memory.use_of(container.application), size))
            for container in memory.users(name)
        }
        machine = MachineFigures(
            time=self._machine.wall(),
            cpu=0.5,
            cpus=4,
            memory_bytes=min(memory.used(name), size),
            memory_total_bytes=size,
            disks=(_FULL_DISK if self._machine.disk.full else _DISK,),
        )
        done(Measurement(machine, units, {}), None)

    def read(self, subject: Subject, grid: Grid, done: Callable[..., None]) -> None:
        done(None, Failed("the simulator keeps no series"))
