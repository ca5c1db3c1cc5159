"""The actor that has its machine and its units measured, reports to the voters, and notices full disks."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from functools import partial

import msgspec

from argosy_core.rules.figures import space
from argosy_core.rules.figures.board import Report, encode_units
from argosy_core.rules.figures.memory import MemoryGauge
from argosy_core.rules.figures.port import Measurement, Meter, Target
from argosy_core.rules.figures.values import SAMPLE_S, Disk
from argosy_core.store.protocol import EXTERNAL
from kernel.actor import Actor, Ref
from kernel.defects import report_if_defect
from kernel.ports.protocols import Clock
from metrics.sample import Sample
from transport.errors import RemoteError
from transport.router import Router

from ..agent.agent import Voters
from ..ingress.ingress import Ingress
from ..ingress.messages import INGRESS
from ..operator.command import Command
from ..unit_manager import UnitManager
from .collector import COLLECTOR, REPORT
from .metrics import usage_metrics

logger = logging.getLogger("argosy.figures")

#: The path of the actor.
MONITOR = "monitor"
#: Seconds between the first samples, so that a host has rates soon after its start; and how many those are.
FIRST_S = 1.0
FIRST_SAMPLES = 3
#: Seconds that a voter has to answer a report.
ANSWER_S = 4.0
#: Seconds until the next report to a voter of a version that takes none.
OLD_VOTER_S = 60.0
#: Seconds after which a sample is too old for the metrics.
VALID_S = 30.0


class Monitor(Actor):
    """Takes one sample after the other; a meter that hangs is not asked again."""

    def __init__(self, machine: str, meter: Meter, clock: Clock, raft_ref: Ref, router: Router) -> None:
        super().__init__()
        self._machine = machine
        self._meter = meter
        self._clock = clock
        self._raft_ref = raft_ref
        self._router = router
        self._last: tuple[float, Measurement] | None = None
        self._interval_s = 0.0  # between reports, as a voter has last asked
        self._due: dict[str, float] = {}  # when each voter wants the next report
        self._full: set[str] = set()  # mount points
        self._failure = ""
        self._gauge = MemoryGauge()

    def on_start(self) -> None:
        """Begin to measure."""
        self.start_task(self._run())

    def metrics(self) -> Iterator[Sample]:
        """The last sample."""
        if self._last is not None and self.now() - self._last[0] < VALID_S:
            yield from usage_metrics(self._last[1])

    async def _run(self) -> None:
        for _ in range(FIRST_SAMPLES):
            await self._sample()
            self._due.clear()
            await self.sleep(FIRST_S)
        while True:
            await self._sample()
            await self.sleep(SAMPLE_S)

    async def _sample(self) -> None:
        self._note_requests()
        try:
            found: Measurement = await self.outcome(partial(self._meter.measure, self._targets()))
        except Exception as error:  # the units must keep their host
            report_if_defect(error)
            if repr(error) != self._failure:
                self._failure = repr(error)
                logger.exception("this machine could not be measured")
            return
        self._last = self.now(), found
        if found.machine.disks:
            self._check_space(found.machine.disks)
        self._report(found)

    def _note_requests(self) -> None:
        ref = self.system.find(INGRESS)
        ingress = ref.actor_inbox.actor if ref is not None else None
        if isinstance(ingress, Ingress) and (rates := ingress.request_rates()):
            self._meter.note_requests(rates)

    def _targets(self) -> list[Target]:
        actors = (mailbox.actor for mailbox in self.system.mailboxes())
        return [actor.target() for actor in actors if isinstance(actor, UnitManager) and actor.is_in_front]

    def _check_space(self, disks: tuple[Disk, ...]) -> None:
        full = space.full_disks(disks, self._full)
        self._full = {disk.path for disk in full}
        # the host's own check reports the disks of the data directory and the log
        self.system.problems.report("space", space.problem([d for d in full if not {"data", "log"} & set(d.uses)]))

    def _report(self, found: Measurement) -> None:
        now = self.now()
        memory = msgspec.msgpack.encode(self._gauge.read(found))
        self._due = {member: self._due.get(member, now) for member in self._members()}
        if members := [member for member, due in self._due.items() if due <= now + SAMPLE_S / 2]:
            report = Report(self._machine, self._clock.wall(), found.machine, encode_units(found.units), memory)
            command = Command(REPORT, msgspec.to_builtins(report, builtin_types=(bytes,)))
            for member in members:
                ref = self.system.find(COLLECTOR) if member == self._machine else self._router.ref(member, COLLECTOR)
                if ref is not None:
                    self.ask_then(ref, command, ANSWER_S, partial(self._on_answer, member))

    def _members(self) -> list[str]:
        view = self._raft_ref.view
        if isinstance(view, Voters):
            return list(view.addresses)
        return sorted(view.raft.config.everyone - {EXTERNAL}) if view is not None else []

    def _on_answer(self, member: str, interval: object, error: BaseException | None) -> None:
        if isinstance(error, RemoteError) and error.code == "not_found":
            self._due[member] = self.now() + OLD_VOTER_S
        elif isinstance(interval, float):
            self._due[member] = self.now() + interval
            self._interval_s = interval
        else:  # the voter may be overloaded, so it gets no more reports than usual
            self._due[member] = self.now() + self._interval_s - ANSWER_S
