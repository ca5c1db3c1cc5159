"""Rehearsals, which try a release in a temporary, network-isolated clone of an application before production gets it.

The same mechanism verifies backups and applies automatic image updates. It all runs on the leader. Start reading at
``rehearser.py`` and ``runs.py``; docs/decisions/clones.md#the-leader-rehearses explains the design.
"""
