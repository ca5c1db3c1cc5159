"""The program of a backup's service.  ``job.py`` names its steps, and ``argosy/host/backup.py`` is its command line."""
