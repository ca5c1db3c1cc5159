"""Stops the units of a machine that shuts down, in the reverse order of their starts.

The machine renews its lease meanwhile, so no fence cuts a stop short.  For the cluster the units are stopping until
the scheduler moves them, or the lease ends.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass

from msgspec.structs import replace

from argosy_core.rules.records import StateRecord
from argosy_core.rules.records.sides import local_names, unit_of
from argosy_core.rules.scheduling.ordering.stop_order import stop_order
from argosy_core.rules.storage.daemons import STORAGE_UNITS
from argosy_core.rules.unitfile import parser
from kernel.actor import Actor, Ref
from kernel.defects import suppress_and_report

from ..storage.messages import MOUNTER, KillStranded, WriteOut
from ..unit.messages import Halt, Placement

#: Seconds between two questions to the supervisors of stopping units, and for their answers.
POLL_S = 0.1
ANSWER_S = 2.0
#: Seconds to write out the replicated volumes.
WRITE_OUT_S = 30.0
#: Seconds between two probes of the storage.
_PROBE_S = 1.0


@dataclass(frozen=True, slots=True)
class ShutDown:
    """Ask the machine actor to stop all units, and start no more.  Answer: those that have not ended in time."""

    seconds: float
    keeps_storage: bool = False  # the servers of the replicated storage keep running


class Shutdown:
    """A part of the machine actor, whose ``placements`` and ``supervisors`` it reads."""

    def __init__(self, actor: Actor, placements: Mapping[str, Placement], supervisors: Mapping[str, Ref]) -> None:
        self.has_begun = False
        self._actor = actor
        self._placements = placements
        self._supervisors = supervisors
        self._halted: set[str] = set()
        self._is_running = False
        self._is_writing_out = False
        # The units that were killed because the storage is silent; None while it answers.  They may never end.
        self._stranded: set[str] | None = None

    async def run(self, seconds: float, keeps_storage: bool = False) -> list[str]:
        """Stop all units, or all but the storage's servers; returns those that have not ended in time."""
        self._is_running = True
        if not keeps_storage:
            self._actor.start_task(self._watch_storage())
        try:
            return await self._stop_units(seconds, keeps_storage)
        finally:
            self._is_running = False

    async def _watch_storage(self) -> None:
        while self._is_running and (mounter := self._actor.system.find(MOUNTER)):
            with suppress_and_report():  # then the shutdown keeps waiting
                self._stranded = await self._actor.ask(mounter, KillStranded(), WRITE_OUT_S)
            await self._actor.sleep(_PROBE_S)

    async def _stop_units(self, seconds: float, keeps_storage: bool) -> list[str]:
        self.has_begun = True
        deadline = self._actor.now() + seconds
        specs = {}
        for placement in self._placements.values():
            with suppress(ValueError):
                specs[placement.unit] = parser.load_shared(placement.unit, placement.content)
        supervised = dict.fromkeys(map(unit_of, self._supervisors))
        units = [unit for unit in supervised if not (keeps_storage and unit in STORAGE_UNITS)]
        order = stop_order(specs, units)
        left = set(units)
        stopping = set[str]()
        is_written_out = False
        while order.is_active() and self._actor.now() < deadline:
            if not is_written_out and left <= STORAGE_UNITS.keys():  # while this machine's servers still run
                is_written_out = True
                await self._write_out(deadline)
            stopping.update(order.get_ready())
            stranded = self._stranded or set()  # They are halted out of turn, or they would be restarted.
            ended = stopping - (await self._halt(stopping | stranded) - stranded)
            order.done(*sorted(ended))
            stopping = stopping - ended
            left = left - ended
            if not ended:
                await self._actor.sleep(POLL_S)
        if not is_written_out and not left:
            await self._write_out(deadline)
        return sorted(left)

    async def _write_out(self, deadline: float) -> None:
        seconds = min(WRITE_OUT_S, deadline - self._actor.now())
        if seconds > 0 and self._stranded is None and (mounter := self._actor.system.find(MOUNTER)) is not None:
            self._actor.start_task(self._ask_to_write_out(mounter, seconds))
        while self._is_writing_out and self._stranded is None:
            await self._actor.sleep(POLL_S)

    async def _ask_to_write_out(self, mounter: Ref, seconds: float) -> None:
        self._is_writing_out = True
        with suppress_and_report():  # then the next machine fences this one
            await self._actor.ask(mounter, WriteOut(), seconds)
        self._is_writing_out = False

    async def _halt(self, units: set[str]) -> set[str]:
        """Returns those that still run."""
        asked = sorted(name for unit in units for name in local_names(unit) if name in self._supervisors)
        self._halted.update(map(unit_of, asked))
        questions = [(self._supervisors[name], Halt()) for name in asked]
        answers = await self._actor.ask_all(questions, ANSWER_S) if asked else []
        return {unit_of(name) for name, has_ended in zip(asked, answers, strict=True) if has_ended is not True}

    def shown(self, state: StateRecord) -> StateRecord:
        """A state for the store, where this end must neither complete a job nor trigger ``OnFailure=``."""
        is_hidden = state.unit in self._halted and not state.is_busy
        return replace(state, active="deactivating", sub="stop", is_halted=True) if is_hidden else state
