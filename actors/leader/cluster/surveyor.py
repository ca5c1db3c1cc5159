"""Measures the round trips between sites, and records which are distant, on the Raft leader.

One machine of each site measures the way to one of each other site. With a single site, nothing is measured.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

import msgspec

from argosy_core.rules.cluster.geography import GEOGRAPHY, NOW, SITES_MAX, Geography, Pair, pair_of
from argosy_core.rules.cluster.sites import site_of
from argosy_core.rules.cluster.survey import CONFIRMATIONS, Survey
from argosy_core.rules.records import ALIVE, MACHINES, ORDERS, MachineRecord, key_of, name_in
from argosy_core.store import commands
from argosy_core.store.kv import TXN_OPERATIONS_MAX
from argosy_core.store.store import Item
from kernel.actor import Ref
from transport.router import Router

from ...operator.verbs.distances import MEASURE_S, ROUND_TRIPS_HERE
from ...pace import Pace
from ...ports import Ports
from ...stored_geography import geography_of, note_geography
from ..deployment.fetches import control_of
from ..leader_actor import LeaderActor, Round
from ..scheduling.inventory import orders

#: Seconds between two measurements: usually, and for the first few among other machines.
SURVEY_S = 60.0
_CONFIRM_S = 1.0


class _Machine(NamedTuple):
    site: str
    address: str
    #: An upgrade counts as a change, so that the first survey of a cluster moves no service that it already has.
    argosy: str


class Surveyor(LeaderActor):
    """Keeps the records of ``argosy_core/rules/cluster/geography.py``."""

    PREFIXES = (MACHINES, ORDERS, ALIVE, GEOGRAPHY)
    gather_s = _CONFIRM_S

    def __init__(self, here: str, ports: Ports, raft_ref: Ref, router: Router) -> None:
        super().__init__(ports, raft_ref)
        self._here = here
        self._router = router
        self.on_lead()

    def on_lead(self) -> None:
        """Forget the machines and the measurements."""
        self._machines: dict[str, _Machine] = {}
        self._unread: set[str] = set()
        #: The revision of the last new machine, label or version. Only what is created later sees its consequences.
        self._changed_at = 0
        self._geography = Geography()
        self._survey = Survey()
        #: The machine that stands for each site, and how often these have measured.
        self._delegates: dict[str, str] = {}
        self._measurements = 0
        self._due_at = 0.0

    def on_mirror_ready(self) -> None:
        """Read everything again."""
        self._unread.update(self._machines, (name_in(MACHINES, key) for key in self.items(MACHINES)))
        self._geography = geography_of(self.items(GEOGRAPHY))
        self.wake()

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """Note what the next round must read."""
        if key.startswith(GEOGRAPHY):
            note_geography(self._geography, key, item)
        else:
            self._unread.add(key.rpartition(b"/")[2].decode())
        self.wake()

    async def reconcile(self) -> Round:
        """Measure if that is due, and write what has changed."""
        pace = Pace(self)
        while self._unread:
            self._read(self._unread.pop())
            await pace.rows()
        sites = {machine: known.site for machine, known in self._machines.items()}
        is_measured = 1 < len(set(sites.values())) <= SITES_MAX
        if not (is_measured or self._geography.machines):
            return Round()
        if is_measured:
            await self._measure_if_due()
        steps = [
            commands.delete(key) if value is None else commands.put(key, value)
            for key, value in self._survey.changes(self._geography, sites, self._changed_at).items()
        ]
        batches = [steps[start : start + TXN_OPERATIONS_MAX] for start in range(0, len(steps), TXN_OPERATIONS_MAX)]
        return Round([([], batch) for batch in batches], self._due_at - self.now() if is_measured else math.inf)

    def _read(self, machine: str) -> None:
        before = self._machines.pop(machine, None)
        item = self.items(MACHINES).get(key_of(MACHINES, machine))
        if item is None:
            return
        record = MachineRecord.load(item.value)
        overrides = self.items(ORDERS).get(key_of(ORDERS, machine))
        site = site_of(orders(overrides).merged(record.metadata))
        self._machines[machine] = _Machine(site, record.address, record.argosy)
        if before != self._machines[machine]:
            self._changed_at = max(self._changed_at, item.mod, overrides.mod if overrides is not None else 0)
        if before is not None and before.site != site:
            self._survey = Survey()
            self._delegates = {}

    def _relabelled_at(self, machine: str) -> int:
        """Return the revision at which a machine last changed its site, or 0 if no such change is recorded."""
        stored = self._geography.machines.get(machine)
        if stored is None:
            return 0
        if stored.site != self._machines[machine].site:
            return NOW
        return max((former.until for former in stored.former), default=0)

    async def _measure_if_due(self) -> None:
        """A relabelled machine is the last choice to stand for its site, so that a wrong label changes no distance."""
        delegates: dict[str, str] = {}
        for machine in sorted(self._machines, key=lambda machine: (self._relabelled_at(machine), machine)):
            if key_of(ALIVE, machine) in self.items(ALIVE):
                delegates.setdefault(self._machines[machine].site, machine)
        if delegates != self._delegates:
            self._delegates = delegates
            self._measurements = 0
        elif self.now() < self._due_at:
            return
        for pair, round_trip_s in (await self._round_trips(delegates)).items():
            self._survey.note(pair, round_trip_s, self.now())
        self._measurements += 1
        self._due_at = self.now() + (_CONFIRM_S if self._measurements < 2 * CONFIRMATIONS else SURVEY_S)

    async def _round_trips(self, delegates: Mapping[str, str]) -> dict[Pair, float]:
        """Return the shorter result of the two directions. With a machine behind NAT, only one may have any."""
        request = ROUND_TRIPS_HERE({machine: self._machines[machine].address for machine in delegates.values()})
        questions = [(control_of(self, self._here, self._router, machine), request) for machine in delegates.values()]
        shortest: dict[Pair, float] = {}
        for site, answer in zip(delegates, await self.ask_all(questions, MEASURE_S), strict=True):
            with suppress(msgspec.ValidationError):  # An error says nothing about distance.
                measured = msgspec.convert(answer, dict[str, float])
                for other, machine in delegates.items():
                    if other != site and 0 < measured.get(machine, 0) < MEASURE_S:
                        pair = pair_of(site, other)
                        shortest[pair] = min(measured[machine], shortest.get(pair, math.inf))
        return shortest
