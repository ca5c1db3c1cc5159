"""Reaches into containers: sessions, copies of files, connections to ports, and checks of what they are doing.

The handle of a unit (``../handle.py``) calls these modules on request. ``session.py`` connects an operator to a
command inside the container, and ``one_off.py`` starts a one-off container only when its client has attached, so
that no output is lost. ``channels.py`` reaches files and ports without a program inside the container. An uploaded
archive is passed to the engine only when it is complete. ``checks.py``, ``observation.py`` and ``activity.py``
examine a running container; they block, so they run in threads. Read ``session.py`` first.
"""
