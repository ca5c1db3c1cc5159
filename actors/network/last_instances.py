"""Keeps the last instances of a service in the table while their machine is lost and they have no successor.

The machine may only be paused, or cut off from the leader.  Refusing its clients could not help them.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from msgspec.structs import replace

from argosy_core.rules.network.names_table import Service

from ..store_client import StoreClient
from .absence import Absence


class LastInstances:
    """An instance that leaves unannounced stays until the store has told whether its machine is lost."""

    def __init__(self, owner: StoreClient, on_change: Callable[[str], None]) -> None:
        """``on_change`` gets the name of a service whose entry must be made again."""
        self._owner = owner
        self._on_change = on_change
        self._kept: dict[str, Absence] = {}  # by name

    def complete(self, name: str, before: Service | None, stored: Service | None) -> Service | None:
        """The entry for the table, from the one that it has and the one that follows from the store."""
        is_empty = stored is not None and not stored.instances
        last = before.serving if before is not None and is_empty else []
        kept = self._kept.get(name)
        if stored is None or not last or (kept is not None and kept.is_over):
            if kept is not None:
                self._kept.pop(name).close()
            return stored
        if kept is None:
            kept = self._kept[name] = Absence(self._owner, last[0].machine, partial(self._on_change, name))
        return replace(stored, instances=tuple(one for one in last if one.machine == kept.machine))
