"""A hollow machine without supervisors, for fleets whose supervisors would not fit into the memory of one computer.

Voters see the same writes as with supervisors: a claim before each start, then the state of a running unit.
"""

from __future__ import annotations

import itertools
from typing import Any, ClassVar

from actors.machine import Machine
from actors.unit.messages import Assign, Gone, Placement
from argosy_core.rules.records import StateRecord
from tests.sim.ports.ledger import ProcessLedger

#: Seconds until a claim that failed is repeated.
RETRY_S = 1.0
#: The process id of a machine's first unit.
_FIRST_PID = 1_000


class _Unit:
    """Stands for the supervisor of a unit."""

    __slots__ = ("_machine", "_name")

    def __init__(self, machine: BareMachine, name: str) -> None:
        self._machine = machine
        self._name = name

    def offer(self, message: Any) -> None:
        if isinstance(message, Assign) and message.placement is None:
            self._machine.end(self._name)


class BareMachine(Machine):
    """A machine whose units have no supervisors, and start at once."""

    books: ClassVar[ProcessLedger]

    def on_start(self) -> None:
        self._without_lease: list[str] = []  # the units that wait for the lease, as supervisors do
        self._pids = itertools.count(_FIRST_PID)
        super().on_start()

    def _lease_changed(self) -> None:
        super()._lease_changed()
        while self._lease.held and self._without_lease:
            self.start_task(self._start(self._without_lease.pop()))

    def _supervise(self, unit: str) -> None:
        self._units[unit] = _Unit(self, unit)  # type: ignore[assignment]
        self.start_task(self._start(unit))

    async def _start(self, unit: str) -> None:
        token_hash = self._ports.rng.token() + self._ports.rng.token()
        while (placement := self._placements.get(unit)) is not None:
            if not self._lease.held:
                self._without_lease.append(unit)
                return
            now = self._ports.clock.wall()
            try:
                may_start = await self._states.claim(placement, token_hash, now)
            except Exception:  # no voter has answered in time
                may_start = False
            if may_start:
                self.books.started(unit, self._identity.name, placement.fence)
                self._states.report(_running(placement, token_hash, now, next(self._pids)))
                return
            await self.sleep(RETRY_S)

    def end(self, unit: str) -> None:
        """A unit is no longer placed here."""
        self.books.ended(unit, self._identity.name)
        self.actor_ref.offer(Gone(unit))

    def power_off(self) -> None:
        """All units end."""
        for unit in self._units:
            self.books.ended(unit, self._identity.name)


def _running(placement: Placement, token_hash: str, now: float, pid: int) -> StateRecord:
    return StateRecord(
        unit=placement.unit,
        load_state="loaded",
        active="active",
        sub="running",
        result="success",
        health="none",
        restarts=0,
        hash=placement.hash,
        run=placement.run,
        fence=placement.fence,
        pid=pid,
        ports={},
        since=round(now, 3),
        token_hash=token_hash,
        began=0.0,  # A supervisor's record spells out these two defaults.
        stop_timeout=0.0,
    )
