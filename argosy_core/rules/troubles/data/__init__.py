"""The troubles of volumes, backups and the replicated storage, and the advice about data that could be lost.

Callers pass in records and what machines have reported, and get back findings with a reason and a remedy. Nothing
here repairs or deletes data. ``app_backups.py`` and ``overdue_backups.py`` report backups that have failed or were
not made, and ``unsafe_backups.py`` and ``backup_schedules.py`` those that protect less than they seem to.
``storage.py`` covers the replicated storage. ``old_copies.py``, ``late_writes.py`` and ``losses.py`` describe what
a failover, a restore or a recovery has left behind or lost. Read ``overdue_backups.py`` first, as a short example.
"""
