"""The rules of backups and restores with restic: their jobs, their catalog and how long they are kept.

A backup runs as an ordinary unit, which a timer can start (``timers.py``). ``volume_backups.py`` and ``jobs.py``
write the units for volumes, and ``tasks.py`` those for applications. An application's backup has a snapshot for
each volume and each pushed image, and a manifest (``manifest.py``). The manifest is written last, so a backup
exists only if it was finished, and later versions of Argosy must be able to read it. ``catalog.py`` finds backups
among the snapshots of a repository, ``policy.py`` says which to keep, and ``expiry.py`` which snapshots to delete.
The programs that run restic are in ``argosy/drivers/backup/`` and ``argosy/cli/apps/backups/``. Read ``catalog.py``
first.
"""
