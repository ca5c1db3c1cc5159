"""Commands that back up and restore applications, volumes and the cluster.

``app_backups.py`` checks a request, and launches a unit that does the backup or the restore without the client.
That unit sends commands of its own: it reads the application through ``app_exports.py``, or takes the steps of a
restore through ``app_restores.py``. It repeats a command whose answer is lost, so those handlers must be safe to
repeat. Several machines can write to a repository, so a backup is not trusted by default (``app_trust.py``).
``app_rollbacks.py`` rolls an application back with its data, ``rebuilds.py`` replaces a lost cluster, and
``takeovers.py`` plans a standby's takeover. Read ``app_backups.py`` first.
"""
