"""The files of etcd itself: recognizes its data directories, and reads its snapshots.

To import a snapshot, ``bolt.py`` reads the buckets of its bbolt file, and ``database.py`` converts them into a
store with keys, history, leases, users and roles. The same file always gives the same store, so members that import
it separately agree. Only the database is imported; ``log.py`` and ``v2_keys.py`` find the data that it would lack.
The files are not trusted, so every offset in a database is checked. Nothing here writes to them. Read
``database.py`` first. Its caller is ``../snapshot_source.py``.
"""
