"""Rehearsals, which try a release in a temporary, isolated clone of an application before production gets it.

The same mechanism verifies backups and applies automatic image updates. A command only stores what it wants. On the
leader, ``rehearser.py`` watches those records, and runs at most one task for each application. ``trial.py`` creates
the clone, deploys to it, waits until it is healthy, and runs the tests. A run deploys to production only if its
rehearsal has passed. It sends ordinary commands on behalf of the user who asked for it or set up its schedule
(``work.py``). Start reading at ``rehearser.py`` and ``runs.py``; docs/decisions/clones.md#the-leader-rehearses
explains the design.
"""
