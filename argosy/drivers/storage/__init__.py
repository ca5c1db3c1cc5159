"""Where a host keeps its own state: the disk, a sealed file, or an external etcd.

This is unrelated to the replicated storage of volumes, which is in ``../ceph/``. ``disk.py`` writes the Raft log
and its snapshots, in order and on one thread, so that heartbeats never wait for a sync. After a failed operation it
writes nothing more, because the state of the disk is unknown; on a full disk it waits for space instead.
``etcd.py`` is the client of an external etcd. ``sealing.py`` encrypts a file for this machine alone, where it can,
and ``event_archive.py`` keeps events in SQLite. Read ``disk.py`` first.
"""
