"""Follows a machine whose last instances of a service are kept in the traffic while it is lost."""

from __future__ import annotations

from collections.abc import Callable

from argosy_core.rules.network.records import SUBNETS
from argosy_core.rules.records import ALIVE, key_of

from ..store_client import StoreClient

#: Seconds after which clients are refused after all, instead of waiting for a machine that does not answer.
KEPT_S_MAX = 600.0


class Absence:
    """It is over if the machine has a lease or was removed, because others may then get its instances' addresses."""

    def __init__(self, owner: StoreClient, machine: str, on_change: Callable[[], None]) -> None:
        """``on_change`` is called when the store has answered, and when the absence is over."""
        self.machine = machine
        self.is_over = False
        self._owner = owner
        self._on_change = on_change
        self._timer = owner.after(KEPT_S_MAX, self._end)
        self._mirrors = (
            owner.mirror(
                key_of(ALIVE, machine), lambda found: self._end() if found else on_change(), self._end, is_single=True
            ),
            owner.mirror(key_of(SUBNETS, machine), lambda _: None, self._end, is_single=True),
        )

    def _end(self, *_: object) -> None:
        self.is_over = True
        self._on_change()

    def close(self) -> None:
        """Stop following."""
        self._timer.cancel()
        for mirror in self._mirrors:
            self._owner.drop_mirror(mirror)
