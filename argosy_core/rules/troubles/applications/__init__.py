"""The troubles of units and applications, and the advice about them.

Callers pass in the records of a unit or a release, and get back what is wrong, with a reason and a remedy.
``units.py`` covers units that fail, restart, are unhealthy or have no machine. The instances of a template share
one trouble of each kind. ``releases.py`` covers failed releases, and ``held_applications.py`` the outage of
services that have not failed, but wait for a release or a job. ``overrides.py`` proposes health checks and memory
limits as lines of a Compose override file. Read ``units.py`` first.
"""
