"""Stores with the records of a fleet, as hosts write them."""

from __future__ import annotations

from hashlib import sha256

from argosy_core.rules.records import PLACES, STATES, UNITS, Desired, PlaceRecord, StateRecord, UnitRecord, key_of
from argosy_core.store import commands, packing, snapshot
from argosy_core.store.image import Image
from argosy_core.store.keyspace import COMPACT, FORMAT
from argosy_core.store.raft import Config
from argosy_core.store.store import Store

TEXT = "[Service]\nExecStart=/bin/serve\n"
META = snapshot.Meta(1, 1, Config(frozenset("a")))
#: Instances that the scheduler gives a machine in a row.
SERIES = 20


def _digest(text: str) -> str:
    return sha256(text.encode()).hexdigest()


def fleet(units: int, machines: int, text: str = TEXT) -> Store:
    """A store in which so many instances of a template run; machine ``n`` has the lease ``n + 1``."""
    store, digest = Store(), _digest(text)
    for machine in range(machines):
        store.apply(0, commands.lease_grant(machine + 1, 4_000))
    for first in range(0, units, 5 * SERIES):
        numbers = range(first, min(first + 5 * SERIES, units))
        names = {f"u@{number}.service": number // SERIES % machines for number in numbers}
        homes = {name: _digest(str(machine))[:32] for name, machine in names.items()}
        record = UnitRecord(text, digest, Desired.LAUNCHED, on_partition="keep")
        store.apply(0, commands.txn([], [commands.put(key_of(UNITS, name), record.dump()) for name in names]))
        place = PlaceRecord(text, digest, True, 0, "keep")
        store.apply(0, commands.txn([], [commands.put(key_of(PLACES, homes[n], n), place.dump()) for n in names]))
        fence = store.revision
        for active, sub in (("activating", "start-pre"), ("active", "running")):
            steps = []
            for pid, (name, machine) in enumerate(names.items(), 1_000 + first % 30_000):
                since = round(1.8e9 + (first + pid) / 997, 3)
                state = StateRecord(
                    name, "loaded", active, sub, "success", "none", 0, digest, 0, fence, pid, {}, since, _digest(name)
                )
                steps.append(commands.put_leased(key_of(STATES, homes[name], name), state.dump(), machine + 1))
            store.apply(0, commands.txn([], steps))
    return store


def pack(store: Store) -> None:
    """Pack all that can be in sets, however recently it has changed."""
    for _ in packing.steps(store, store.revision):
        pass


def settle(store: Store) -> Store:
    """Allow the compact format, drop the history, and pack the keys."""
    store.apply(0, commands.put(FORMAT, COMPACT))
    store.apply(0, commands.compact(store.revision, inclusive=True))
    store.release(len(store.events.dropped))
    pack(store)
    return store


def file_of(store: Store, is_plain: bool = False) -> bytes:
    """A snapshot of a store."""
    return b"".join(snapshot.pieces(META, Image(store, is_plain=is_plain)))
