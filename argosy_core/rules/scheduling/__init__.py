"""Decides which machine runs a unit, and when its dependencies let it start.

The leader's scheduler keeps a picture of the cluster (``placement_state.py``), and asks ``placement.py`` about each
unit that needs a machine. ``placement_rules.py`` refuses the machines that break a hard rule, each with a reason.
``ranking.py`` orders the others by the criteria of ``criteria.py``, and ``preemption.py`` evicts units of lower
priority if there is no room. Equal input gives an equal answer, so ``trial.py`` can predict a failover by the same
rules. Several files are indexes that follow single changes, so that a decision need not visit every unit or
machine. ``ordering/`` has the dependencies between units. Read ``placement.py`` first.
"""
