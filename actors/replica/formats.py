"""When a cluster uses the compact format of snapshots.

The leader allows it by writing the key ``FORMAT`` once the store needs it.  Members of the program ``etcd`` have no
machine records, and keep the plain format.
"""

from __future__ import annotations

from collections.abc import Iterator

from argosy_core.rules.records import MACHINES, key_of
from argosy_core.store import commands, keyspace
from argosy_core.store.commands import Command
from argosy_core.store.keyspace import COMPACT, FORMAT, PLAIN
from argosy_core.store.protocol import EXTERNAL
from argosy_core.store.store import Store

from .state import Replica


def obstacles(replica: Replica) -> Iterator[str]:
    """Why the cluster may not begin to use the compact format."""
    store = replica.store
    members = replica.raft.config.everyone
    if EXTERNAL in members:
        yield "etcd keeps the log, and a full copy of each key"
    for member in sorted(members - {EXTERNAL}):
        if key_of(MACHINES, member) not in store.live:
            yield f"{replica.names().get(member, member)} has not told its version"


def next_change(replica: Replica) -> Command | None:
    """What the leader has to change about the format; an operator's choice of the plain one stays."""
    store = replica.store
    item = store.live.get(FORMAT)
    if item is None and store.bytes_saved > keyspace.PLAIN_SAVED_MAX and not next(obstacles(replica), ""):
        return commands.txn([commands.absent(FORMAT)], [commands.put(FORMAT, COMPACT)])
    if item is not None and item.value == COMPACT and EXTERNAL in replica.raft.config.everyone:
        return commands.txn([commands.modified_at(FORMAT, item.mod)], [commands.delete(FORMAT)])
    return None


def plain_since(store: Store) -> int:
    """The revision at which an operator chose the plain format; 0 if none has."""
    item = store.live.get(FORMAT)
    return item.mod if item is not None and item.value == PLAIN else 0


def is_rewriting(replica: Replica) -> bool:
    """Whether the snapshot and log on this host's disk may still have what was written before that choice."""
    return replica.snapshot_revision < plain_since(replica.store)
