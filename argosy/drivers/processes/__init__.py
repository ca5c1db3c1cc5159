"""Runs the processes of units below shims, or chooses systemd to run them.

A *shim* (``../shim/``) is a small program that is the parent of one unit's processes. ``supervisor.py`` chooses
between shims and systemd when the host starts. ``shims.py`` starts a unit's shim or connects to one that runs
already, and ``shim_handle.py`` sends it commands and reads its events. Shims keep running while a host is restarted
or upgraded, so their protocol must stay compatible with earlier versions. This code runs on the event loop, and
what may block runs in a thread. Read ``port.py`` first.
"""
