"""Chooses the agents that ``cluster upgrade --parallel`` takes together.

An upgrade leaves units running, but one that fails may not.  So the machines of a wave together must be dispensable.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from argosy_core.rules.storage.daemons import STORAGE_UNITS
from argosy_core.rules.unitfile import names


class Agent(NamedTuple):
    """A machine that waits for its upgrade."""

    group: str  # of the reboot lock
    units: tuple[str, ...]  # those that a failed upgrade would take down
    applications: frozenset[str] = frozenset()  # those that have a service without replicas among the units


class Wave:
    """Agents that may be upgraded at the same time.  The first is always accepted, as without ``--parallel``."""

    def __init__(self, slots: Mapping[str, int], dispensable: Callable[[str], int]) -> None:
        """``slots``: the free ones of each lock group that exists.

        ``dispensable``: how many more instances of a unit's template may be down, or copies of a global unit.
        """
        self._slots = slots
        self._dispensable = dispensable
        self._known: dict[str, int] = {}
        self._groups = Counter[str]()
        self._instances = Counter[str]()
        self._applications: set[str] = set()
        self._has_storage_member = False

    def add(self, agent: Agent) -> str:
        """Add an agent if it fits; otherwise, return why it must wait."""
        is_storage_member = not STORAGE_UNITS.keys().isdisjoint(agent.units)
        if self._groups and self._groups[agent.group] >= self._slots.get(agent.group, 1):
            return f"the reboot lock of the group {agent.group} has no further slot"
        if is_storage_member and self._has_storage_member:
            return "another member of the storage goes first"
        if shared := self._applications & agent.applications:  # such services may be the members of one database
            return f"another service of {min(shared)} goes first"
        instances = Counter(map(_family, agent.units))
        if family := self._overdrawn(agent.units, instances):
            return f"too many instances of {family} would be at risk"
        self._groups[agent.group] += 1
        self._instances += instances
        self._applications |= agent.applications
        self._has_storage_member |= is_storage_member
        return ""

    def _overdrawn(self, units: Iterable[str], instances: Counter[str]) -> str:
        """A template or a global unit that the wave has already, and that cannot spare these instances too."""
        for unit in units:
            if (family := _family(unit)) in self._instances:
                if family not in self._known:
                    self._known[family] = self._dispensable(unit)
                if self._instances[family] + instances[family] > self._known[family]:
                    return family
        return ""


def _family(unit: str) -> str:
    return names.parse(unit).template or unit
