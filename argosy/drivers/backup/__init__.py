"""The program that backs up the volumes of one machine, and the host's ports for backups and pauses.

A backup runs as a service, in a process of its own. It saves the output of dump commands, copies local volumes while
their units run, and pauses the units only for the last changes. It then uploads the copies and the snapshots of
replicated volumes with restic. No step changes a volume's data. A copy counts only if a whole pass during the pause has
found nothing changed, and a pause ends when the backup's process does. Read ``job.py`` first, which numbers the steps,
and then ``capture.py``. The command line of the program is ``argosy/host/backup.py``.
"""
