"""Creates a new cluster's snapshot from that of another one.  Pure.

The revision jumps far ahead and all history is compacted, so that nothing that was promised
in the lost part can be contradicted, and every watch and cached read notices.
"""

from __future__ import annotations

import zlib

from . import entries, snapshot
from .codec import decode
from .journal import Opened
from .raft import Config
from .raftlog import EntryKind
from .snapshot import Meta
from .store import Store, StoreError

#: How far the revision jumps: more writes than could have been lost.
JUMP = 1_000_000
_ALL = 1 << 62


def replay(opened: Opened) -> tuple[Store, Config]:
    """The state after every entry of a log, committed or not, and the last configuration in it.

    Raises :class:`UnknownEntryError` rather than return a state that lacks an entry.
    """
    store = opened.store
    config = opened.meta.config if opened.meta is not None else Config(frozenset())
    first = opened.log.snapshot_index + 1
    for index, (_, kind, data) in enumerate(opened.log.entries_from(first, _ALL), first):
        if kind == EntryKind.COMMAND:
            fields = entries.read(index, data)
            result, _events = store.apply(int.from_bytes(data[: entries.STAMP_BYTES], "little"), fields[2:])
            if type(result) is StoreError:
                entries.check_refusal(index, fields)
        elif kind == EntryKind.CONFIG:
            config = Config.load(decode(data))
    return store, config


def jump(store: Store, revisions: int = JUMP) -> None:
    """Raise the revision, and compact all history."""
    store.revision += revisions
    store.forget_until(store.revision)
    store.compact_revision = store.revision
    store.hash = zlib.crc32(b"%d" % store.revision, store.hash)


def founding_meta(config: Config) -> Meta:
    """The head of a founding snapshot that has data.

    It stands for an entry of the log.  At index 0, a member that joins would be sent the log alone, without the data.
    """
    return Meta(1, 1, config)


def refound(store: Store, machine: str, info: tuple[str, str, str]) -> tuple[str, bytes]:
    """(file name, content) of a founding snapshot with this state and ``machine`` as only voter."""
    jump(store)
    meta = founding_meta(Config(frozenset({machine}), info=((machine, info),)))
    return snapshot.file_name(meta.index), snapshot.dump(meta, store)
