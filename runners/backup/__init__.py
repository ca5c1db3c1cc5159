"""The program of a backup's service.  ``job.py`` names its steps, and ``host/backup.py`` is its command line."""
