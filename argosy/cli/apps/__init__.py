"""The client's side of the commands about applications.

A deployment passes through three places. ``projects/`` reads a Compose project, or a folder of unit files, from the
disk. ``deploying/`` pins the versions of its images, files and secrets, uploads them, and submits the result as a
release. ``progress.py`` then follows that release until it is live or rolled back. It only watches: the release
continues without the client. Most other modules here print plans and statuses, or reach into running containers.
Everyday commands such as ``app status`` must start quickly, so they must not load the code that deploys. Read
``deploying/preparation.py`` first. ``backups/`` is a separate program, which runs on the cluster.
"""
