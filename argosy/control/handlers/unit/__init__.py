"""Commands that store, show, update and scale units.

A unit is a container, process or timer that a systemd-style file describes. ``units.py`` stores such files, changes
a unit's desired state, and waits until the machines report it. It never chooses a machine or starts a process: the
scheduler and the machines do that. ``plans.py`` compares a set of files with the cluster, and applies the
difference. ``rollouts.py`` and ``restarts.py`` begin rolling updates and restarts, which the leader carries out.
``listings.py``, ``logs.py`` and ``explanations.py`` show what runs where, and why. Read ``units.py`` first.
"""
