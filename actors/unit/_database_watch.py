"""Probes a database while its placement asks for that. ``fleet/container/_database_probe.py`` has the queries."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from fleet.container._database_probe import PROBE_S, History, command_for, read_marks
from fleet.container._work import PAUSE_S
from fleet.records import StateRecord
from fleet.records.units import DataChanges
from fleet.unitfile.spec import UnitSpec

from .context import UnitContext


class DatabaseWatch:
    """Adds what changes in one unit's database to its states, and calls ``on_change`` when that is news."""

    def __init__(self, context: UnitContext, on_change: Callable[[], None]) -> None:
        self._context = context
        self._on_change = on_change
        self._changes: DataChanges | None = None
        # The main process of the container that is being probed.
        self._pid = 0
        # It grows when the probes begin and end. The results of an earlier round are ignored.
        self._round = 0

    def shown(self, state: StateRecord, spec: UnitSpec | None) -> StateRecord:
        """Return a state with what changes, if that is known. The probes last for as long as ``spec`` is given."""
        pid = state.pid if spec is not None else 0
        if pid != self._pid:
            self._pid = pid
            self._round += 1
            self._changes = None
            if pid and spec is not None and (command := command_for(spec)):
                self._context.turns.start_task(self._probe(command, self._round))
        return state if self._changes is None else replace(state, data_changes=self._changes)

    async def _probe(self, command: list[str], round_: int) -> None:
        """After a failure, the pause is longer, because a refused login fills the database's log."""
        turns = self._context.turns
        history = History()
        while round_ == self._round:
            output = await self._run(command)
            if round_ != self._round:
                return
            marks = read_marks(output or "")
            changes = history.note(marks) if marks is not None else None
            if changes != self._changes:
                self._changes = changes
                self._on_change()
            await turns.sleep(PROBE_S if marks is not None else PAUSE_S)

    async def _run(self, command: list[str]) -> str | None:
        handle = self._context.workload.handle
        output: str | None = await self._context.turns.outcome(
            lambda done: handle.read_inside(command, lambda text: done(text, None))
        )
        return output
