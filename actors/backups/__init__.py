"""What actors need to know of backup repositories and failed backups.

A backup itself runs as a unit, so this folder has no actor. ``repositories.py`` opens a restic repository with the
cluster's secrets, ``listings.py`` hands out a long list of snapshots page by page, and ``errors.py`` adds restic's
error to a notification. A host opens by itself only those repositories that an administrator has chosen, because
restic runs as root and gets the cluster's credentials. A rebuilt cluster opens them read-only while its original
may still be running. Read ``repositories.py`` first.
"""
