"""The executable ``etcd`` with a planted defect: ``python -m tests.real.histories.mutants NAME OPTION...``."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any

from msgspec.structs import replace

from argosy.cli import etcd
from argosy.gateway.subscriptions import Batch, WatchSubscription
from argosy.gateway.v3.call import Call

#: A defect of the delivery strikes at every revision that is a multiple of this.
_PERIOD = 7


def _deliver(change: Callable[[list[Any]], list[list[Any]]]) -> None:
    """A watch gets the lists that ``change`` makes of a list of revisions."""
    take = WatchSubscription._take

    def changed(self: WatchSubscription, batch: Batch) -> bool:
        parts = change(batch.events) if batch.events[0].revision % _PERIOD == 0 else [batch.events]
        return all([take(self, Batch(part)) for part in parts if part])  # noqa: C419 - none may be skipped

    WatchSubscription._take = changed


def reversed_history() -> None:
    _deliver(lambda events: [events[::-1]])


def repeated_event() -> None:
    _deliver(lambda events: [events, events[-1:]])


def dropped_event() -> None:
    _deliver(lambda events: [events[1:]])


def split_revision() -> None:
    """Each change of the first revision has a response of its own."""
    _deliver(lambda events: [*([replace(events[0], changes=(c,))] for c in events[0].changes), events[1:]])


def late_start() -> None:
    """The start revision is taken for exclusive."""
    create = WatchSubscription.__init__

    def changed(self: WatchSubscription, *arguments: Any) -> None:
        create(self, *arguments)
        self.next += bool(self.next)

    WatchSubscription.__init__ = changed


def early_progress() -> None:
    """Progress names the next revision instead of the last one."""
    delivered = WatchSubscription.delivered_up_to.fget
    WatchSubscription.delivered_up_to = property(lambda self: delivered(self) + 1)


def local_read() -> None:
    """A linearizable read does not ask the leader."""
    query = Call.query
    Call.query = lambda self, function, then, serializable=False: query(self, function, then, True)


if __name__ == "__main__":
    globals()[sys.argv.pop(1)]()
    etcd.main()
