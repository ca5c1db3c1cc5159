"""The leader's actor that probes the HAProxy of machines whose hosts cannot vouch for it."""

from __future__ import annotations

import logging
from dataclasses import dataclass
from functools import partial
from typing import Any

from argosy_core.rules.ingress.front import FRONT, Front
from argosy_core.rules.ingress.records import SERVING
from argosy_core.rules.records import MACHINES, MachineRecord, key_of, name_in
from argosy_core.rules.steering.probes import MISSES_MAX, PROBE_S, probe_address
from argosy_core.rules.steering.records import DNS_SETTINGS, ELECTION, PROBES, STEERING, Probe
from argosy_core.store import commands
from argosy_core.store.commands import Operation

from ..leader.leader_actor import Round
from .steering import SteeringActor

logger = logging.getLogger("argosy.steering")


@dataclass(slots=True)
class _Suspect:
    """A machine that is being probed."""

    record: MachineRecord
    result: Probe | None = None


class IngressProber(SteeringActor):
    """A task probes each suspect, and rounds store the results.  A healthy cluster gets no probes."""

    PREFIXES = (STEERING,)
    WHILE_BUSY = (*SteeringActor.WHILE_BUSY, FRONT)

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._suspects: dict[str, _Suspect] = {}

    def on_lead(self) -> None:
        """End the probes of the previous term.  Their stored results hold until there are new ones."""
        self._suspects = {}

    @property
    def is_busy(self) -> bool:
        """Whether the cluster steers visitors."""
        return ELECTION in self.items(STEERING) or DNS_SETTINGS in self.items(STEERING)

    async def reconcile(self) -> Round:
        """Probe exactly the machines that need it, and keep the stored results equal to the known ones."""
        doubted = [machine for machine, candidate in self._candidates().items() if candidate.verdict.needs_probe]
        self._suspects = {machine: self._suspects.get(machine) or self._suspect(machine) for machine in doubted}
        steps = self._changes()
        return Round([([], steps)] if steps else [])

    def _changes(self) -> list[Operation]:
        stored = {key: item.value for key, item in self.items(STEERING).items() if key.startswith(PROBES)}
        steps = [commands.delete(key) for key in stored if name_in(PROBES, key) not in self._suspects]
        for machine, suspect in self._suspects.items():
            key = key_of(PROBES, machine)
            if suspect.result is not None and suspect.result.dump() != stored.get(key):
                lease = self.items(SERVING)[key_of(SERVING, machine)].lease
                steps.append(commands.put_leased(key, suspect.result.dump(), lease))
        return steps

    def _suspect(self, machine: str) -> _Suspect:
        suspect = _Suspect(MachineRecord.load(self.items(MACHINES)[key_of(MACHINES, machine)].value))
        self.after(0.0, partial(self._watch, machine, suspect))
        return suspect

    async def _watch(self, machine: str, suspect: _Suspect) -> None:
        """Count misses rather than seconds, so that a pause of this leader is not blamed on the suspect."""
        address = probe_address(suspect.record)
        misses = 0
        while address is not None and self._suspects.get(machine) is suspect:
            next_at = self.now() + PROBE_S
            is_answered = await self.outcome(partial(self._providers.probe, address, self._front().proxy_protocol))
            misses = 0 if is_answered else misses + 1
            if misses == MISSES_MAX:
                logger.warning("the ingress of %s does not answer at %s, port %d", suspect.record.name, *address)
            if is_answered or misses == MISSES_MAX:
                suspect.result = Probe(is_answered)
                self.wake()
            await self.sleep(max(next_at - self.now(), 0.0))

    def _front(self) -> Front:
        item = self.items(FRONT).get(FRONT)
        return Front.load(item.value) if item is not None else Front()
