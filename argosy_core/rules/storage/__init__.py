"""Replicated storage: its records, and the decisions about its servers and volumes.

Ceph keeps the copies, and its daemons run as units (``daemons.py``). ``membership.py`` decides how machines join
and leave the storage, and ``monitors.py`` and ``spread.py`` where its monitors and copies go. ``judgement.py``
turns a survey of the servers into a status, and says whether a member may reboot or leave. ``volumes.py`` and
``snapshots.py`` have the records of volumes, and ``ledger.py`` accounts for their room. A volume is replicated only
if the store has a record for it, so editing a unit file cannot replace its data with an empty volume. Only one
machine, its home, may mount a block volume. Read ``cluster.py`` first, and then ``volumes.py``.
"""
