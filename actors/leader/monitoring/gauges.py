"""The actor that exports the metrics of the whole cluster, on the Raft leader alone, so that each series exists once.

A scrape is answered in one turn, and computing these takes many. So they are kept fresh while somebody scrapes.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Iterator

from kernel.actor import Actor, handles
from kernel.defects import report_if_defect
from metrics.sample import Sample

from ...operator.verbs.monitoring import metrics as metrics_verbs
from ...replica.messages import LeaderChanged

logger = logging.getLogger("argosy.metrics")

#: The fewest seconds between two computations. The pause is also this many times what the last one took.
_PAUSE_S_MIN = 5.0
_PAUSE_FACTOR = 20.0
#: The most seconds between two computations, and for one.
_PAUSE_S_MAX = 60.0
_ANSWER_S = 30.0
#: The seconds after the last scrape at which the computations end.
_WATCHED_S = 600.0


class ClusterGauges(Actor):
    """Does nothing until its host is scraped. The values appear from the second scrape on."""

    def __init__(self) -> None:
        super().__init__()
        self._is_leading = False
        self._is_refreshing = False
        self._watched_until = -math.inf
        self._samples: list[Sample] = []

    def on_start(self) -> None:
        """Follow the leadership."""
        self.system.subscribe(LeaderChanged, self.actor_ref, replay=True)

    def metrics(self) -> Iterator[Sample]:
        """Yield the latest values, or none if they could not be computed."""
        self.in_turn(self._on_scrape)()
        yield from self._samples

    def _on_scrape(self) -> None:
        self._watched_until = self.now() + _WATCHED_S
        self._begin()

    @handles(LeaderChanged)
    def _on_leader(self, message: LeaderChanged) -> None:
        self._is_leading = message.leading
        self._samples = []
        self._begin()

    @property
    def _is_wanted(self) -> bool:
        return self._is_leading and self.now() < self._watched_until

    def _begin(self) -> None:
        if self._is_wanted and not self._is_refreshing:
            self._is_refreshing = True
            self.start_task(self._refresh())

    async def _refresh(self) -> None:
        while self._is_wanted:
            began = self.now()
            samples = await self._compute()
            self._samples = samples if self._is_leading else []
            await self.sleep(min(max(_PAUSE_S_MIN, _PAUSE_FACTOR * (self.now() - began)), _PAUSE_S_MAX))
        self._samples = []
        self._is_refreshing = False

    async def _compute(self) -> list[Sample]:
        query = metrics_verbs.GAUGES_HERE.query()
        try:
            answer = await self.ask(self.system.find("control"), query.command, _ANSWER_S)
        except Exception as error:  # The control actor is starting, or is too busy.
            report_if_defect(error)
            logger.info("the metrics of applications are unavailable: %r", error)
            return []
        return [Sample(gauge.name, gauge.value, gauge.labels) for gauge in query.read(answer)]
