"""Commands that create, tend and remove clones of applications.

A clone is a temporary copy of an application with its data and secrets. It is always sealed, which means that a
firewall isolates its network. A preview is a clone that runs a branch behind a protected URL. ``planning.py`` plans
a clone without writing anything, ``api.py`` records it, and ``copying.py`` fills it and begins its first release in
the background. If that fails, the clone is removed. ``removal.py`` deletes what the clone's record lists, and the
leader repeats that until nothing is left. So a clone's name must mean nothing else in the cluster (``names.py``).
Read ``api.py`` first.
"""
