"""Agents, the machines without a vote: their client of the store, and the server on the voters that answers it.

An agent has no log and no replica. ``agent.py`` takes the place of the Raft peer, and answers the same messages by
asking ``server.py`` on one voter. The events of all its watches arrive in one stream (``stream_client.py`` and
``streams.py``). Each watch knows its next revision, so after a failover another voter continues where the last one
stopped. Voters batch the agents' lease renewals and writes. An agent is not trusted: ``rights.py`` limits it to its
own records and lease, and to what its machine needs to read. Read ``agent.py`` first.
"""
