"""The driver of restic(1), for the host process and for the services that make backups.

``process.py`` runs restic's commands on one repository, waits for its locks, and leaves none behind. ``listing.py``
and ``reads.py`` build on it to list snapshots and to read files from them. Several modules make up for limits of
restic. ``reads.py`` proves that a dump is complete, ``layout.py`` records what restic does not restore, and
``packs.py`` repairs damaged pack files. Whoever has a repository's password chooses the paths in it, so none may
lead out of the directory that is restored. The functions here block. Read ``process.py`` first.
"""
