"""Predicts whether an application survives the loss of a machine, a site or a provider.

``absence.py`` judges the cluster without some machines: its quorum, its storage, its ingress and the data that
cannot move. ``room.py`` then plays the failover by the scheduler's own rules, and ``obstacles.py`` finds what ties
a service to its machine. Each obstacle has a remedy, and ``findings.py`` turns obstacles into findings of ``argosy
doctor``. An obstacle that is not certain makes the answer unknown at best. Scripts match the kinds of obstacles, so
their values never change. Read ``survival.py`` first, which defines the answer, and then ``absence.py``.
"""
