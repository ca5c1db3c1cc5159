"""Converts etcd's database into a store: keys with their revisions and history, leases, users and roles.  Pure.

The same file always gives the same store, so members that import it on their own agree.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import count, groupby
from typing import NamedTuple

from google.protobuf.message import DecodeError
from msgspec.structs import astuple, replace

from argosy.gateway.grpc.protobuf import CLASSES
from argosy_core.store import auth, loader, retention
from argosy_core.store.keyspace import OWN_PREFIX, Item
from argosy_core.store.kv import LEASE_TTL_S_MAX, LEASE_TTL_S_MIN
from argosy_core.store.store import Store

from .bolt import Bolt, DamagedError
from .fields import Fields
from .users import read_users

#: A key of the bucket ``key``: the revision, ``_``, and the number of the change in it; then ``t`` for a deletion.
_REVISION_BYTES = 17
_CORRUPT_ALARM = 2


@dataclass(frozen=True, slots=True)
class Imported:
    """What a database holds."""

    store: Store
    #: the last entry of etcd's log that it includes
    index: int
    #: how many members etcd's cluster had
    members: int
    #: what the operator should know
    notes: list[str]


class _Change(NamedTuple):
    revision: int
    key: bytes
    is_put: bool
    before: Item | None


def read_database(data: bytes, secret: str, now_ms: int) -> Imported:
    """``secret`` signs tokens, and the history counts as written at ``now_ms``.  Raises :class:`DamagedError`."""
    bolt = Bolt(data)
    if b"key" not in bolt or b"meta" not in bolt:
        raise DamagedError("it is a bbolt file, but not one of etcd 3")
    meta = dict(bolt.items(b"meta"))
    notes = list[str]()
    compactions = (meta.get(name, b"")[:8] for name in (b"scheduledCompactRev", b"finishedCompactRev"))
    keys = _Keys(max(map(int.from_bytes, compactions)))
    for revision, value in bolt.items(b"key"):
        keys.take(revision, value)
    if own := [key for key in keys.live if key.startswith(OWN_PREFIX)]:
        raise DamagedError(f"it has the key {min(own)!r}; delete those below /_argosy/ in etcd, which are reserved")
    leases = _leases(bolt, keys.live, notes)
    users = read_users(bolt, secret, notes)
    if users.users or users.roles:
        keys.live[auth.KEY] = Item(auth.dump(users), 1, 1, 1, 0, 0)
    if any(Fields(alarm, "an alarm").integer(2) == _CORRUPT_ALARM for alarm, _ in bolt.items(b"alarm")):
        notes.append("etcd had raised the alarm CORRUPT: its members disagreed, and this may be the wrong one's data")
    store = loader.load(_records(keys, leases, now_ms))
    for key, item in sorted(keys.live.items(), key=lambda pair: pair[1].create):
        store.make_parents(key, item.create)
    index = int.from_bytes(meta.get(b"consistent_index", b"")[:8])
    return Imported(store, index, len(list(bolt.items(b"members"))), notes)


class _Keys:
    """Replays the versions of all keys, in the order of their revisions."""

    def __init__(self, compacted: int) -> None:
        self.compacted = compacted
        self.revision = max(1, compacted)
        self.hash = 0
        self.live: dict[bytes, Item] = {}
        self.changes: list[_Change] = []

    def take(self, name: bytes, value: bytes) -> None:
        """Add one version, or a deletion."""
        revision = int.from_bytes(name[:8])
        is_put = len(name) == _REVISION_BYTES
        try:
            pair = CLASSES["KeyValue"].FromString(value)
        except DecodeError:
            raise DamagedError(f"revision {revision} is damaged") from None
        key: bytes = pair.key
        if not key and revision <= self.compacted:
            return  # what 'etcdutl snapshot restore --bump-revision' leaves
        is_valid = 0 < pair.create_revision <= pair.mod_revision == revision and pair.version > 0
        if not key or not (is_valid if is_put else name[_REVISION_BYTES:] == b"t"):
            raise DamagedError(f"revision {revision} is damaged")
        if revision > self.revision + 1:  # history must have no gaps
            self.compacted = max(self.compacted, revision - 1)
        before = self.live.pop(key, None)
        if is_put:
            self.live[key] = Item(pair.value, pair.create_revision, revision, pair.version, pair.lease, 0)
        if key.startswith(OWN_PREFIX) or (before is None and not is_put):
            self.compacted = max(self.compacted, revision)
        if revision > self.compacted:
            self.changes.append(_Change(revision, key, is_put, before))
        self.revision = max(self.revision, revision)
        self.hash = zlib.crc32(value, self.hash)


def _leases(bolt: Bolt, live: dict[bytes, Item], notes: list[str]) -> dict[int, int]:
    """The TTLs in ms, by id.  Keys whose leases are missing lose them, as they never expire in etcd."""
    leases = {}
    for _, value in bolt.items(b"lease"):
        lease = Fields(value, "a lease")
        leases[lease.integer(1)] = min(max(lease.integer(2), LEASE_TTL_S_MIN), LEASE_TTL_S_MAX) * 1000
    orphans = [key for key, item in live.items() if item.lease and item.lease not in leases]
    for key in orphans:
        live[key] = replace(live[key], lease=0)
    if orphans:
        notes.append(f"{len(orphans)} keys name leases that do not exist, and will not expire; one is {orphans[0]!r}")
    return _with_positive_ids(leases, live, notes)


def _with_positive_ids(leases: dict[int, int], live: dict[bytes, Item], notes: list[str]) -> dict[int, int]:
    """Give new ids to leases whose clients chose negative ones: the log could not revoke them."""
    free = (lease for lease in count(1) if lease not in leases)
    new = {lease: next(free) for lease in leases if lease <= 0}
    for key, item in live.items():
        if item.lease < 0:
            live[key] = replace(item, lease=new[item.lease])
    if new:
        notes.append(f"{len(new)} leases had negative ids and have new ones; their clients cannot renew them")
    return {new.get(lease, lease): ttl_ms for lease, ttl_ms in leases.items()}


def _records(keys: _Keys, leases: dict[int, int], now_ms: int) -> Iterator[list[object]]:
    """The records of an image (``argosy_core/store/image.py``)."""
    yield ["head", keys.revision, keys.compacted, now_ms, keys.hash, *retention.NONE, keys.compacted]
    yield ["leases", sorted(leases.items())]
    for key, item in sorted(keys.live.items()):
        yield ["keys", [[key, *astuple(item)]]]
    for revision, changes in groupby(reversed(keys.changes), lambda change: change.revision):
        if revision > keys.compacted:
            rows = [[one.key, one.is_put, astuple(one.before) if one.before else None] for one in changes]
            yield ["events", [[revision, [], keys.hash, now_ms, rows]]]
