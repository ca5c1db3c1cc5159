"""Probes a database while its placement asks for that.

``argosy_core/rules/container/database_probe.py`` has the queries.

One more probe follows its start and each series of probes, so that the schema from before the next release is known.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from argosy_core.rules.container.database_probe import PROBE_S, History, command_for, read_marks
from argosy_core.rules.container.work import PAUSE_S
from argosy_core.rules.records import StateRecord
from argosy_core.rules.records.units import DataChanges
from argosy_core.rules.service import Service

from .context import UnitContext

#: How often that single probe is tried. A database without a health check may not accept connections yet.
_ATTEMPTS = 4


class DatabaseWatch:
    """Adds what changes in one unit's database to its states, and calls ``on_change`` when that is news."""

    def __init__(self, context: UnitContext, on_change: Callable[[], None]) -> None:
        self._context = context
        self._on_change = on_change
        self._changes: DataChanges | None = None
        self._history = History()
        # The main process of the database, or 0, and whether it is being probed all the time.
        self._subject = (0, False)
        # It grows when that changes. The results of an earlier round are ignored.
        self._round = 0

    def shown(self, state: StateRecord, service: Service | None, is_probed: bool) -> StateRecord:
        """Return a state with what changes, if that is asked for and known. Begin or end the probes accordingly."""
        pid = state.pid if service is not None and (is_probed or service.is_up) else 0
        if (pid, is_probed) != self._subject:
            self._subject = (pid, is_probed)
            self._round += 1
            self._changes = None
            if pid and service is not None and (command := command_for(service.spec)):
                known = self._history.begin_series()
                self._changes = known if is_probed else None
                probe = self._keep_probing if is_probed else self._learn_schema
                self._context.turns.start_task(probe(command, self._round))
        return state if self._changes is None else replace(state, data_changes=self._changes)

    async def _keep_probing(self, command: list[str], round_: int) -> None:
        """After a failure, the pause is longer, because a refused login fills the database's log."""
        while round_ == self._round:
            changes = await self._probe(command, round_)
            if round_ != self._round:
                return
            if changes != self._changes:
                self._changes = changes
                self._on_change()
            await self._context.turns.sleep(PROBE_S if changes is not None else PAUSE_S)

    async def _learn_schema(self, command: list[str], round_: int) -> None:
        for _ in range(_ATTEMPTS):
            if round_ != self._round or await self._probe(command, round_) is not None:
                return
            await self._context.turns.sleep(PAUSE_S)

    async def _probe(self, command: list[str], round_: int) -> DataChanges | None:
        marks = read_marks(await self._run(command) or "")
        if marks is None or round_ != self._round:
            return None
        return self._history.note(marks, round(self._context.ports.clock.wall(), 3))

    async def _run(self, command: list[str]) -> str | None:
        handle = self._context.workload.handle
        output: str | None = await self._context.turns.outcome(
            lambda done: handle.read_inside(command, lambda text: done(text, None))
        )
        return output
