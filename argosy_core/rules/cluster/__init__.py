"""Rules about the cluster's machines: who votes, how one joins, and the keys of secrets.

A new machine can join by itself with the cloud-init data from ``user_data.py``. Its labels assign it to a site
(``sites.py``), which is a group of machines that can be lost together. ``voters.py`` promotes and demotes Raft's
voters, one change at a time, and spreads them so that the quorum survives the loss of a site if it can. Outside the
log, ``quorum.py`` decides whether voters form a quorum. ``leases.py``, ``stalls.py`` and ``grace.py`` say how
long a silent machine keeps its lease. The keys that encrypt secrets (``keyring.py``) are never in the store. Read
``voters.py`` first.
"""
