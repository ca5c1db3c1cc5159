"""Reads the cluster's state from the store and from machines, for commands, troubles and rights.

Each file answers questions about one subject, such as applications, units, volumes, routes, secrets or backup
repositories. Its functions take the command's ``Call``, or the control actor's mirror of the store. A mirror may
lag, so a change that rests on it needs a condition in its transaction, like those from ``app_records.py`` and
``route_claims.py``. A fact that handlers of several subjects need belongs here, and nothing here may import a
handler. Only ``backup_histories.py`` commits a change itself. Read ``app_records.py`` first.
"""
