"""The actors of replicated storage, which is built on Ceph; they are idle until it is enabled.

On the leader, ``keeper.py`` places and watches Ceph's daemons, and ``upkeep.py`` grows volumes and manages their
snapshots. The daemons run as units, with the help of ``server.py`` on their machines. ``mounter.py`` mounts volumes
where units need them. To become a block volume's writer, a machine fences (blocklists) the earlier clients,
attaches the volume, records its own client, and only then mounts. So every client that can write is in the volume's
record. No such step relies on a clock, because a machine may freeze between any two. Read ``takeover.py`` first,
which has these steps, and then ``mounter.py``.
"""
