"""Reports the defects that a port catches outside any actor's turn, and turns into an ordinary answer."""

from __future__ import annotations

import time
from collections.abc import Iterator

from kernel.defects import report_in
from kernel.stats import Stats
from metrics.sample import Sample

#: The ports of a process count as one class of actors, which has this name.
_CLASS = "Ports"
_stats = Stats()


def report_port_defect(error: BaseException, work: str) -> None:
    """Report an error of some work as a defect, unless it is expected. Any thread may call this."""
    report_in(error, work, _stats, time.monotonic())


def port_defect_metrics() -> Iterator[Sample]:
    """Return the number of defects that the ports of this process have met."""
    yield Sample("argosy_actor_defects", _stats.defects, (_CLASS,))
