"""Takes snapshots of several replicated volumes that are of one moment, for releases, clones and backups.

Their units are paused on all machines before the first snapshot, and go on after the last.  So no snapshot has an
effect whose cause another one lacks.  A single volume needs no pause.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from argosy_core.rules.records import ALIVE, MACHINES, MachineRecord, key_of
from argosy_core.rules.storage.volumes import CLIENTS, Clients, ReplicatedVolume
from argosy_core.store.store import Item

from ..volume_pauses import PAUSE_S, Quiesce, Resume
from ..volume_worker import LIST_S, ChangeSnapshots, Workers


def users_of(items: Callable[[bytes], Mapping[bytes, Item]], records: Iterable[ReplicatedVolume]) -> dict[str, str]:
    """The names of the live machines that have any of these volumes mounted, by their ids."""
    stored = (items(CLIENTS).get(key_of(CLIENTS, record.name)) for record in records)
    found = {one.machine for item in stored if item is not None for one in Clients.load(item.value).entries}
    alive = (machine for machine in sorted(found) if key_of(ALIVE, machine) in items(ALIVE))
    return {machine: MachineRecord.load(items(MACHINES)[key_of(MACHINES, machine)].value).name for machine in alive}


def longest_s(limit: float) -> float:
    """Return the seconds that :func:`take` can need with this limit of the pause."""
    return 2 * max(limit, PAUSE_S) + LIST_S + PAUSE_S


async def take(
    workers: Workers,
    taker: str,
    name: str,
    records: Mapping[str, ReplicatedVolume],
    users: Mapping[str, str],
    may_pause: bool = True,
    limit: float = PAUSE_S,
) -> str:
    """Have the machine ``taker`` take the snapshots; raises its error.  Returns why they may not fit each other.

    ``users``: the names of the machines that have any of the volumes mounted, by their ids.  ``limit``: the seconds
    after which paused units go on.
    """
    answer_s = max(limit, PAUSE_S)
    volumes = {volume: record.stored for volume, record in records.items()}
    takes = [(taker, ChangeSnapshots(stored, name, lists=False)) for stored in volumes.values()]
    # This keeps the pause short.  It also spares the units a pause while the storage does not answer.
    unready = await workers.ask_all([(machine, Quiesce(volumes)) for machine in users], answer_s)
    paused = list(users) if len(volumes) > 1 and may_pause and not unready else []
    unready += await workers.ask_all([(machine, Quiesce(volumes, name, limit)) for machine in paused], answer_s)
    failed = await workers.ask_all(takes, LIST_S)  # on slow storage, the pause ends by itself meanwhile
    unready += await workers.ask_all([(machine, Resume(name)) for machine in paused], PAUSE_S)
    for _, error in failed:
        raise error
    for machine, error in unready if len(volumes) > 1 else ():
        return f"they are not of one moment, because on {users[machine]}: {str(error) or 'there was no answer'}"
    if len(volumes) > 1 and not may_pause:
        return "they are not of one moment, because an attempt during a pause of the units had failed"
    return ""
