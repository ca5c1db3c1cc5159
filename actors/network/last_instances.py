"""Keeps the last instances of a service in the table while their machine is lost and they have no successor.

The machine may only be paused, or cut off from the leader.  Refusing its clients could not help them.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial

from msgspec.structs import replace

from fleet.network.names_table import Service
from fleet.network.records import SUBNETS
from fleet.records import ALIVE, key_of
from kernel.actor import Timer

from ..store_client import Mirror, StoreClient

#: Seconds after which clients are refused after all, instead of waiting for a machine that does not answer.
KEPT_S_MAX = 600.0


@dataclass(slots=True)
class _Kept:
    """The machine whose instances one service keeps."""

    machine: str
    timer: Timer
    mirrors: list[Mirror] = field(default_factory=list)
    is_over: bool = False


class LastInstances:
    """An instance that leaves unannounced stays until the store has told whether its machine is lost."""

    def __init__(self, owner: StoreClient, on_change: Callable[[str], None]) -> None:
        """``on_change`` gets the name of a service whose entry must be made again."""
        self._owner = owner
        self._on_change = on_change
        self._kept: dict[str, _Kept] = {}  # by name

    def complete(self, name: str, before: Service | None, stored: Service | None) -> Service | None:
        """The entry for the table, from the one that it has and the one that follows from the store."""
        last = [one for one in before.instances if not one.is_withdrawn] if before is not None else []
        kept = self._kept.get(name)
        if stored is None or stored.instances or not last or (kept is not None and kept.is_over):
            self._forget(name)
            return stored
        kept = kept or self._keep(name, last[0].machine)
        return replace(stored, instances=tuple(one for one in last if one.machine == kept.machine))

    def _keep(self, name: str, machine: str) -> _Kept:
        """A machine that has returned or was removed may give their addresses to others."""
        owner, end = self._owner, partial(self._end, name)
        kept = self._kept[name] = _Kept(machine, owner.after(KEPT_S_MAX, end))
        kept.mirrors = [
            owner.mirror(key_of(ALIVE, machine), lambda found: end(bool(found)), lambda *_: end(), is_single=True),
            owner.mirror(key_of(SUBNETS, machine), lambda _: None, lambda *_: end(), is_single=True),
        ]
        return kept

    def _end(self, name: str, is_due: bool = True) -> None:
        if is_due and name in self._kept:
            self._kept[name].is_over = True
            self._on_change(name)

    def _forget(self, name: str) -> None:
        if (kept := self._kept.pop(name, None)) is not None:
            kept.timer.cancel()
            for mirror in kept.mirrors:
                self._owner.drop_mirror(mirror)
