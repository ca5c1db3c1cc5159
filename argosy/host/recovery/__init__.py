"""``argosy cluster recover``, and the duties of a host whose cluster was recovered.

When a cluster has lost its quorum for good, ``survivor.py`` founds a new one from the store of a stopped host, and
then recovers the replicated storage. The new cluster has another ID, so it rejects the lost machines; its *lineage*
records the earlier IDs. A standby takes over from an only voter in the same way, at its next start (``orders.py``).
A lost machine that returns ends what it still runs (``clearing.py``), which deletes no data, and joins as a new
member (``rejoin.py``). An interrupted recovery can be repeated. Read ``survivor.py`` first, and
docs/decisions/backups.md#a-recovered-cluster-has-a-new-id.
"""
