"""The leader's actor that keeps DNS records equal to the healthy ingress machines."""

from __future__ import annotations

import logging
import math
from functools import partial
from typing import Any

from msgspec.structs import replace

from argosy_core.rules.machine_verdict import MachineVerdict
from argosy_core.rules.steering import dns
from argosy_core.rules.steering.election import Candidate, is_known_to_serve
from argosy_core.rules.steering.ports import DNS_S, DnsJob, Obstacle, SteeringError
from argosy_core.rules.steering.records import DNS_SECRET, DNS_SETTINGS, DNS_STATE, STEERING, DnsSettings, DnsState
from argosy_core.store import commands
from kernel.defects import report_if_defect
from kernel.util.backoff import Backoff

from ..leader.leader_actor import Round
from .steering import FAILURES_REPORTED, SteeringActor, read_secret

logger = logging.getLogger("argosy.steering")

#: Seconds between two checks of the records and the credentials.
_CHECK_S = 300.0
#: The shortest pause between two updates, in seconds.  It doubles with each failure.
_PAUSE_S = 5.0


class RecordKeeper(SteeringActor):
    """Runs one update at a time, when the healthy machines change and at intervals."""

    PREFIXES = (STEERING,)

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._is_updating = False
        self.on_lead()

    def on_lead(self) -> None:
        """Forget the previous term."""
        self._revision = 0  # of the settings
        self._state = DnsState()  # ahead of the store by at most one round
        self._applied: dict[str, Candidate] | None = None  # the machines of the last update
        self._failures = 0
        self._earliest = self._due_at = -math.inf
        self._late_until = self.now() + DNS_S  # an update of the former leader may run until then

    @property
    def is_busy(self) -> bool:
        """Whether the cluster maintains records."""
        return DNS_SETTINGS in self.items(STEERING)

    async def reconcile(self) -> Round:
        """Store the result of the last update, and begin the next one when it is due."""
        item = self.items(STEERING).get(DNS_SETTINGS)
        stored = self.items(STEERING).get(DNS_STATE)
        if item is None or stored is None or (settings := DnsSettings.load(item.value)).cluster != self._cluster:
            self._revision = 0
            return Round()
        if item.mod != self._revision:
            self.on_lead()
            self._revision, self._state = item.mod, DnsState.load(stored.value)
        if self._state.dump() != stored.value:
            guard = commands.modified_at(DNS_SETTINGS, item.mod)
            return Round([([guard], [commands.put(DNS_STATE, self._state.dump())])])
        if self._is_updating:
            return Round()
        candidates = self._candidates()
        if not any(map(is_known_to_serve, candidates.values())):
            candidates = {}  # Without a better machine, the records stay as they are.
        listed = dns.listed(candidates, self._state.addresses)
        # A new verdict that leaves the same machines is no reason to call the provider.
        healthy = {machine: candidates[machine]._replace(verdict=MachineVerdict()) for machine in listed}
        due_at = self._due_at if healthy == self._applied else min(self._earliest, self._due_at)
        if self.now() < due_at:
            return Round(again_s=due_at - self.now())
        self._is_updating = True
        self.start_task(self._update(settings, healthy))
        return Round()

    async def _update(self, settings: DnsSettings, healthy: dict[str, Candidate]) -> None:
        began = self.now()
        version = (self.term, self._revision)
        state = self._state
        is_complete = False
        failure = None
        try:
            state, is_complete = await self._with_addresses(healthy)
            addresses = dns.addresses_of(healthy, state.addresses)
            credentials = (await read_secret(self, DNS_SECRET)).decode()  # this read needs a quorum
            if dns.is_halted(settings, state):
                state = replace(state, problem=dns.HALTED)
            elif version == (self.term, self._revision):
                await self.outcome(partial(self._providers.update_records, DnsJob(settings, credentials, addresses)))
                problem = dns.NO_ADDRESS if healthy and not addresses else ""
                state = replace(state, published=addresses or state.published, problem=problem)
        except SteeringError as error:
            failure = error
        except Exception as error:
            report_if_defect(error)
            failure = SteeringError(
                Obstacle.UNAVAILABLE, f"the cluster's store does not answer ({type(error).__name__})"
            )
        self._is_updating = False
        self.wake()
        if version != (self.term, self._revision):
            return
        self._failures = self._failures + 1 if failure is not None else 0
        if failure is not None and failure.cause is Obstacle.DAMAGED:
            logger.error("DNS records: %s", failure)
            state = replace(state, damage=state.damage or str(failure))
        elif failure is not None and (failure.cause is not Obstacle.UNAVAILABLE or self._failures >= FAILURES_REPORTED):
            state = replace(state, problem=str(failure))
        if state.problem and state.problem != self._state.problem:
            logger.warning("DNS records: %s", state.problem)
        self._state = state
        self._applied = healthy
        self._earliest = self.now() + _PAUSE_S
        if failure is not None:
            self._due_at = self.now() + Backoff(_PAUSE_S, _CHECK_S).after(self._failures - 1)
        elif began < self._late_until or not is_complete:
            self._due_at = self.now() + DNS_S
        else:
            self._due_at = self.now() + _CHECK_S

    async def _with_addresses(self, healthy: dict[str, Candidate]) -> tuple[DnsState, bool]:
        """The state with the current addresses of these machines, and whether all of them have answered."""
        inspections = await self._inspect(healthy, None)
        known = {machine: own for machine, own in self._state.addresses.items() if self._is_member(machine)}
        answered = {machine: tuple(found.addresses) for machine, found in inspections.items() if not found.problem}
        return replace(self._state, addresses=known | answered), len(answered) == len(healthy)
