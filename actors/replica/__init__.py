"""Parts of the Raft peer: proposals, reads, snapshots, membership and the applied state.

``proposals.py`` sends a command to the leader, ``log_writer.py`` writes its entry to the disk, ``applier.py``
applies it to the store once it is committed, and ``watches.py`` delivers the events. A message which promises that
an entry is durable is sent only after the write. A command is never applied twice, even if the leader changes. Only
the leader expires leases and keys, and it does so through the log (``expiry.py``). The files whose names begin with
``etcd_`` keep the log and the vote in an external etcd. Read ``messages.py`` first, which is the interface for
other actors, and then ``state.py``.
"""
