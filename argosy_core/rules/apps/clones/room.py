"""Whether there is room for a clone, and when it must give that room back.  Pure.

A clone is admitted with twice the reserve at which it is evicted, so that it does not evict itself.

No storage is promised to a clone, so it never causes the refusal of a deployment or a snapshot.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from kernel.errors import Failed

from ...figures.values import MachineFigures
from ...storage.ledger import STEP_BYTES, Ledger
from ...volumes.kept import low_mark
from ...wording import format_size

#: Clones are evicted when a machine has less available memory than both this share and these bytes.
_MEMORY_SHARE = 0.05
_MEMORY_BYTES_MAX = 1 << 30


class NoRoom(Failed):
    """The cluster cannot spare the memory or the space for a clone."""

    def __init__(self, *args: object, preview: str = "") -> None:
        super().__init__(*args)
        #: The clone of a preview that is in the way. It is empty if removing previews would not help.
        self.preview = preview


class Demand(NamedTuple):
    """The memory that a unit is expected to use, and the name of the machine that its volumes tie it to, if any."""

    memory: int
    unit: str
    machine: str


def memory_shortage(demands: Iterable[Demand], machines: Mapping[str, MachineFigures]) -> str:
    """Why these units do not fit into the available memory; empty if they do, or if that was not measured."""
    spare = {name: found for name, one in machines.items() if (found := _spare_memory(one, 2)) is not None}
    for memory, unit, home in sorted(demands, key=lambda one: (not one.machine, -one.memory)):
        if (machine := home or max(spare, key=spare.__getitem__, default="")) in spare:
            if memory > spare[machine]:
                return (
                    f"{unit} needs {format_size(memory)}, and {machine} can spare {format_size(max(0, spare[machine]))}"
                )
            spare[machine] -= memory
    return ""


def pressure(figures: MachineFigures) -> str:
    """What a machine is running out of; empty if nothing."""
    if (_spare_memory(figures, 1) or 0) < 0:
        return "memory"
    disks = (disk for disk in figures.disks if {"volumes", "engine"}.intersection(disk.uses))
    return next((f"space on {one.path}" for one in disks if one.free_bytes < disk_reserve(one.size_bytes) // 2), "")


def disk_reserve(size: int) -> int:
    """The bytes of a disk that a new clone leaves free.  Clones are evicted before the data that restores have kept."""
    return 4 * low_mark(size)


def spare_storage(ledger: Ledger) -> int:
    """The replicated storage that is left for further clones; negative if production needs what they have.

    A copy-on-write clone counts twice: it may overwrite all its data, and keeps whatever its source overwrites.
    """
    own = (one for one in ledger.volumes.values() if one.yields and not one.is_deleted)
    return ledger.spare - sum(max(ledger.used(one), STEP_BYTES) * (2 if one.kind == "block" else 1) for one in own)


def _spare_memory(figures: MachineFigures, reserves: int) -> int | None:
    total = figures.memory_total_bytes
    used = figures.memory_bytes
    if total is None or used is None:
        return None
    return total - used - reserves * min(int(total * _MEMORY_SHARE), _MEMORY_BYTES_MAX)
