"""The events, what a visitor gets under Compose, and the cases in which Argosy is known to do worse."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial

from . import events
from .servers import HOST, TOLERANT_HOST
from .visitor import ABOUT, SIGN, Outcome

RECOVERS = Outcome.RECOVERS
UNINTERRUPTED = Outcome.UNINTERRUPTED


@dataclass(frozen=True)
class Row:
    #: They begin in this order, and last together.
    events: list
    under_compose: Outcome
    page: str = SIGN
    host: str = HOST
    #: If the site is down under Argosy, the row of the manual's table that gives the reason.
    exception: str = ""


_database_crash = partial(events.crash, service="db")

#: The short rows.  Those without a quorum come last, because they add a second machine for good.
QUICK = {
    "crash": Row([events.crash], RECOVERS),
    "slow recovery": Row([partial(events.slow_recovery, seconds=95)], RECOVERS),  # the health check allows 90 s
    "slow stop": Row([partial(events.slow_stop, seconds=12)], RECOVERS),
    "out of memory": Row([events.memory_leak], RECOVERS),
    "failing check": Row([events.failing_check], UNINTERRUPTED, exception="A routed service fails its health check"),
    "failing check, tolerated": Row([events.failing_check], UNINTERRUPTED, host=TOLERANT_HOST),
    "failing check of the database": Row([partial(events.failing_check, service="db")], UNINTERRUPTED),
    "crash while a dependency is down": Row([events.stopped_database, events.crash], RECOVERS, ABOUT),
    "full disk": Row([events.full_disk], UNINTERRUPTED, ABOUT),
    "crash with a slow engine": Row([events.slow_engine, events.crash], RECOVERS),
    "restarted engine": Row([events.restarted_engine], RECOVERS),
    "crash while the registry is down": Row([events.stopped_registry, events.crash], RECOVERS),
    "reboot": Row([events.reboot], RECOVERS),
    "stopped host": Row([events.stopped_host], UNINTERRUPTED),
    "lost quorum": Row([events.lost_quorum], UNINTERRUPTED),
    "crash without a quorum": Row([events.lost_quorum, _database_crash, events.crash], RECOVERS),
}
#: More combinations, and faults that outlast Argosy's time limits.
THOROUGH = {
    "long stop": Row([partial(events.slow_stop, seconds=320)], RECOVERS),
    "dependency is down": Row([events.stopped_database], UNINTERRUPTED, ABOUT),
    "long full disk": Row([partial(events.full_disk, seconds=45)], UNINTERRUPTED, ABOUT),
    "slow engine": Row([partial(events.slow_engine, seconds=45)], UNINTERRUPTED),
    "frozen engine": Row([partial(events.frozen_engine, seconds=45)], UNINTERRUPTED, ABOUT),
    "long restart of the engine": Row([partial(events.restarted_engine, seconds=45)], RECOVERS),
    "deployment while the registry is down": Row([events.stopped_registry, events.deployment], RECOVERS),
    "reboot while a dependency recovers": Row([events.endless_recovery, events.reboot], RECOVERS, ABOUT),
    "reboot while a dependency is stopped": Row([events.stopped_database, events.reboot], RECOVERS, ABOUT),
    "crash while the host is stopped": Row(
        [events.stopped_host, events.crash], RECOVERS, exception="A service crashes while the host process is stopped"
    ),
    "restarted engine without a quorum": Row([events.lost_quorum, events.restarted_engine], RECOVERS),
    "reboot without a quorum": Row(
        [events.lost_quorum, events.reboot], RECOVERS, exception="A machine reboots without a quorum"
    ),
}
