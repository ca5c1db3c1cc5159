"""The program that backs up, restores and clones applications, as a service on the cluster.

Commands such as ``app backup`` only start this service. It runs on a machine that has the store, and is a client of
that machine's host through its Unix socket. ``__main__.py`` chooses the action. ``backup.py``, ``restore.py``,
``clone.py`` and ``cluster.py`` each number their steps, and say what a crash leaves behind. Every request must be
safe to repeat, because ``session.py`` sends it again during an election or a restart of the host. An application's
backup exists only once its manifest is saved, so one that was interrupted earlier is never restored. Read
``backup.py`` first.
"""
