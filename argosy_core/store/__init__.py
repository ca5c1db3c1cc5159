"""The replicated store, without I/O: Raft, its log and snapshots, and etcd's v2 and v3 data models.

A write is a command from ``commands.py``. ``raft.py`` replicates it as an entry of the log, and ``journal.py``
keeps the log and the snapshots in the formats of ``wal.py`` and ``snapshot.py``. Once the entry is committed,
``store.py`` applies it to the keys in ``keyspace.py``, and ``watch.py`` matches the resulting events against
watches. ``kv.py`` has the semantics of v3, and ``tree.py`` those of v2. A vote or an entry is acknowledged only
after it was synced. Every peer must get the same result from a command, so applying one depends only on the command
and the state. Read ``raft.py`` first, and then ``store.py``.
"""
