"""Notices that a unit has written to a shipped file, which ties it to this machine."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from argosy_core.rules.files import layout
from argosy_core.rules.scheduling.ties import WRITES_CHECK_S
from argosy_core.rules.unitfile.spec import UnitSpec

from .context import UnitContext


class Writes:
    """Checks the files with ``mount=rw`` of one unit regularly. ``on_change`` is called when the answer changes."""

    def __init__(self, context: UnitContext, on_change: Callable[[], None]) -> None:
        self._context = context
        self._on_change = on_change
        self._owners: dict[str, str] = {}
        self._is_watching = False
        #: It is true until the first check, so that a restart of the host does not free the unit for a moment.
        self._are_written = True

    def exist(self, spec: UnitSpec) -> bool:
        """Return whether this machine has a changed copy of a file of the unit, and keep watching those."""
        self._owners = layout.writable_owners(spec)
        if self._owners and not self._is_watching:
            self._is_watching = True
            self._context.turns.start_task(self._watch())
        return bool(self._owners) and self._are_written

    async def _watch(self) -> None:
        turns = self._context.turns
        folders = self._context.ports.files
        assert folders is not None, "a host that runs units has this port"
        while True:
            with suppress(OSError):
                are_written = await turns.outcome(lambda done: folders.has_written(self._owners, done))
                if are_written != self._are_written:
                    self._are_written = are_written
                    self._on_change()
            await turns.sleep(WRITES_CHECK_S)
