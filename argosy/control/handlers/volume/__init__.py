"""Commands about volumes and the replicated storage.

Moves, restores and imports are operations, which ``volume_operations.py`` begins in three steps. It chooses the
machines and the origin of the data, finds the affected volumes and units, and stores the operation unless another
one has begun meanwhile. A crash before that stops no unit and changes no data. Afterwards the leader carries the
operation out. ``storage.py`` enables and disables the replicated storage in the same manner: it checks, stores the
wanted state, and waits. ``volumes.py`` lists volumes, and ``volume_storage.py`` manages replicated ones and their
snapshots. Read ``volume_operations.py`` first.
"""
