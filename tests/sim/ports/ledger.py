"""Records which units run where in a simulated cluster, and each violation of the rules for starts and stops."""

from __future__ import annotations

from collections.abc import Callable

from argosy_core.rules.records.sides import local_names, unit_of
from kernel.sim import World


class ProcessLedger:
    """Every main process of the simulated world."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.running: dict[str, dict[str, int]] = {}  # local name -> machine -> fence
        self.violations: list[str] = []
        self.starts = 0
        self.highest_fence: dict[str, int] = {}
        self.everywhere: set[str] = set()  # units that run on every machine
        self.kept: set[str] = set()  # units that may have a second copy now (OnPartition=keep)
        #: copies, by unit and machine, that a replacement may overlap: the storage keeps out a second writer
        self.following: set[tuple[str, str]] = set()
        #: copies, likewise, that were started on trial, and so may run beside the one that they relieve
        self.on_trial: set[tuple[str, str]] = set()
        #: whether the store lists a main process, by unit, machine and process id, as ready for traffic
        self.has_traffic: Callable[[str, str, int], bool] = lambda unit, machine, pid: False
        #: is told the unit and the machine of each main process that ends
        self.on_end: Callable[[str, str], None] | None = None

    def started(self, unit: str, machine: str, fence: int) -> None:
        """A main process begins; a second one elsewhere is a violation."""
        self.starts += 1
        where = self.running.setdefault(unit, {})
        copies = {(name, other) for name in local_names(unit_of(unit)) for other in self.running.get(name, ())}
        may_overlap = not self.on_trial.isdisjoint({*copies, (unit, machine)})
        is_exclusive = unit_of(unit) not in self.everywhere | self.kept and not may_overlap
        others = sorted(other for _, other in copies - self.following if other != machine) if is_exclusive else []
        self.world.note(f"{unit} starts on {machine} (fence {fence})")
        if others:
            self.violations.append(
                f"{self.world.now:.4f}: {unit} starts on {machine} while it runs on {', '.join(others)}"
            )
        if fence < self.highest_fence.get(unit, 0) and is_exclusive:
            self.violations.append(f"{self.world.now:.4f}: the fence of {unit} went back to {fence}")
        self.highest_fence[unit] = max(fence, self.highest_fence.get(unit, 0))
        where[machine] = fence

    def signalled(self, unit: str, machine: str, pid: int) -> None:
        """A host that holds its lease signals a main process; that it still has traffic is a violation."""
        if self.has_traffic(unit, machine, pid):
            self.violations.append(f"{self.world.now:.4f}: {unit} is signalled on {machine} before its withdrawal")

    def ended(self, unit: str, machine: str) -> None:
        """A main process is gone."""
        self.world.note(f"{unit} ends on {machine}")
        self.running.get(unit, {}).pop(machine, None)
        self.following.discard((unit, machine))
        self.on_trial.discard((unit, machine))
        if self.on_end is not None:
            self.on_end(unit, machine)
