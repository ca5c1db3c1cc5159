"""The command that lists the long operations in progress."""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from brain.store import Store, prefix_end
from fleet.operations import SOURCES, Operation
from fleet.records import ORDERS, ROLLOUTS, RolloutRecord, name_in

from ...pace import Pace
from ..arguments import Arguments
from ..call import Call
from ..fleet_mirror import FleetMirror
from .drains import is_occupied
from .rollouts import rollout_row

#: The most operations in an answer.
LISTED_MAX = 1_000


class Operations(Struct):
    """The first operations, and how many there are."""

    operations: list[Operation]
    total: int


async def list_operations(call: Call, _: Arguments) -> Operations:
    """List the operations that are not over."""
    found, pace = [], Pace(call.actor)
    for prefix, key, value in await call.read(_records):
        if (operation := _in_progress(call.fleet, prefix, name_in(prefix, key), value)) is not None:
            found.append(operation)
        await pace.rows()
    return Operations(found[:LISTED_MAX], len(found))


def _records(store: Store) -> list[tuple[bytes, bytes, bytes]]:
    return [(prefix, key, item.value) for prefix in SOURCES for key, item in store.range(prefix, prefix_end(prefix))]


def _in_progress(fleet: FleetMirror, prefix: bytes, name: str, value: bytes) -> Operation | None:
    """Only the units tell how far a drain or a rollout has come."""
    operation = SOURCES[prefix](fleet.machine_name(name) if prefix == ORDERS else name, value)
    if operation is None or operation.is_over or (prefix == ORDERS and not is_occupied(fleet, name)):
        return None
    if prefix == ROLLOUTS:
        row = rollout_row(fleet, name, RolloutRecord.load(value))
        return replace(operation, progress=f"{row.changed:,} of {row.targets:,} changed")
    return operation
