"""Finds the machines whose system differs from that of the majority."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from ..records import MachineRecord
from ..records.updates import Drift


def find(machines: Iterable[MachineRecord]) -> list[Drift]:
    """Machines whose system is damaged, or differs from the most common one; the first machine by name breaks a tie."""
    ordered = sorted(machines, key=lambda machine: machine.name)
    counts = Counter(map(_identity, ordered))
    if not counts:
        return []
    usual = max(ordered, key=lambda machine: counts[_identity(machine)])
    found = []
    for machine in ordered:
        if machine.system_damaged:
            found.append(Drift(machine.name, "has a system partition that does not match its hash"))
        elif _identity(machine) != _identity(usual):
            found.append(Drift(machine.name, f"runs {_describe(machine)} instead of {_describe(usual)}"))
    return found


def _identity(machine: MachineRecord) -> str:
    """The hash, if there is one: a system has another version as a release than when it was installed from a disk."""
    return machine.system or machine.version


def _describe(machine: MachineRecord) -> str:
    return f"{machine.version} ({machine.system[:8]})" if machine.system else machine.version
