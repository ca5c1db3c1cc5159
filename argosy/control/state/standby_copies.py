"""Reads what the standbys of an only voter have reported about their copies."""

from __future__ import annotations

from typing import NamedTuple

from actors.standby.holdings import read_groups
from argosy_core.rules.cluster.standby import heirs
from argosy_core.rules.records import key_of
from argosy_core.rules.standby.readiness import COPY_REPORTS, SINCE, CopyReport, Readiness
from argosy_core.rules.version import is_older
from argosy_core.store.store import Store

from ..call import Call


class Reported(NamedTuple):
    """One standby's copies of an application, or of a volume outside applications."""

    standby: str  # its name
    name: str
    application: str
    row: Readiness


async def reported_copies(call: Call) -> list[Reported]:
    """Return a row for each standby and each group with data on the only voter. An outdated report gives no copies."""
    status = await call.status()
    standbys = [] if status.external else heirs(status.voters, status.learners)
    if not standbys:
        return []

    def read(store: Store) -> list[Reported]:
        groups = [group for group in read_groups(store) if group.has_volumes_on(status.voters[0])]
        found = []
        for standby in standbys:
            item = store.live.get(key_of(COPY_REPORTS, standby))
            absence = _absence(call, standby)
            rows = CopyReport.load(item.value).rows if item is not None and not absence else {}
            unknown = Readiness(reason=absence or "it has not reported yet")
            name = status.name_of(standby)
            found += [Reported(name, group.name, group.application, rows.get(group.name, unknown)) for group in groups]
        return [reported for reported in found if reported.row != Readiness()]  # That of mere caches says nothing.

    return await call.read(read, linearizable=False)


def _absence(call: Call, standby: str) -> str:
    record = call.fleet.machines().get(standby)
    if record is None or not call.fleet.is_alive(standby):
        return "the standby is not running"
    return f"the standby needs Argosy {SINCE}" if is_older(record.argosy, SINCE) else ""
