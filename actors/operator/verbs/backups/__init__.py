"""The verbs about backups, and about recovery from the loss of a voter or a whole cluster.

``app_backup.py`` has the verbs with which users back up and restore applications, and the steps that the units
which do this work send to their host. ``volume_backup.py`` concerns the dumps and files in the backups of volumes.
``rebuild.py`` backs up the cluster's own state and rebuilds a lost cluster. ``standby.py`` lets the standby of an
only voter take over; that standby has no quorum, so planning and ordering a takeover must need none. Read
``app_backup.py`` first.
"""
