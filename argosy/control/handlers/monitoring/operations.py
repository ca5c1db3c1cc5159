"""The command that lists the long operations in progress."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from actors.operator.arguments import Arguments
from actors.operator.verbs.cluster_status import Operations
from actors.pace import Pace
from argosy_core.rules.apps.data_jobs import of_task
from argosy_core.rules.operation_row import Operation
from argosy_core.rules.operations import SOURCES
from argosy_core.rules.records import ORDERS, ROLLOUTS, UNITS, RolloutRecord, key_of, name_in
from argosy_core.store.store import Store, prefix_end

from ...call import Call
from ...fleet_mirror import FleetMirror
from ...state.drains import is_occupied
from ...state.task_states import task_of
from ..unit.rollouts import rollout_row

#: The most operations in an answer.
LISTED_MAX = 1_000


async def list_operations(call: Call, _: Arguments) -> Operations:
    """List the operations that are not over."""
    found = []
    pace = Pace(call.actor)
    for prefix, key, value in await call.read(_records):
        if (operation := _in_progress(call.fleet, prefix, name_in(prefix, key), value)) is not None:
            found.append(operation)
        await pace.rows()
    found += _backups(call.fleet, await call.read(_backup_units))
    return Operations(found[:LISTED_MAX], len(found))


def _records(store: Store) -> list[tuple[bytes, bytes, bytes]]:
    return [(prefix, key, item.value) for prefix in SOURCES for key, item in store.range(prefix, prefix_end(prefix))]


def _backup_units(store: Store) -> list[str]:
    prefixes = (key_of(UNITS, "backup"), key_of(UNITS, "restore."))
    return [name_in(UNITS, key) for prefix in prefixes for key, _ in store.range(prefix, prefix_end(prefix))]


def _backups(fleet: FleetMirror, units: list[str]) -> Iterator[Operation]:
    """Services carry these out, so their units are their only records."""
    for unit in units:
        if (record := fleet.unit(unit)) is not None and not (task := task_of(fleet, unit)).is_over:
            if (operation := of_task(unit, record.content, task.state, task.reason)) is not None:
                yield operation


def _in_progress(fleet: FleetMirror, prefix: bytes, name: str, value: bytes) -> Operation | None:
    """Only the units tell how far a drain or a rollout has come."""
    operation = SOURCES[prefix](fleet.machine_name(name) if prefix == ORDERS else name, value)
    if operation is None or operation.is_over or (prefix == ORDERS and not is_occupied(fleet, name)):
        return None
    if prefix == ROLLOUTS:
        row = rollout_row(fleet, name, RolloutRecord.load(value))
        return replace(operation, progress=f"{row.changed:,} of {row.targets:,} changed")
    return operation
