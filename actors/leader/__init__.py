"""The actors that work only on the Raft leader, grouped by subject.

They run on every voter, and become active when their host is elected. Such an actor mirrors ranges of the store,
compares what is wanted with what exists, and writes the difference in transactions. It decides again only when its
last decision is written, and the store refuses its decisions once the host's term is over. Begin with
``leader_actor.py``, which has this control loop, and then read ``scheduling/`` and ``deployment/``. The other
groups can be skipped: ``cluster/``, ``images/``, ``jobs/``, ``monitoring/``, ``updates/``, ``volumes/`` and
``clones.py``.
"""
