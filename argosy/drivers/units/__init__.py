"""What the drivers of processes and containers share: logs, credentials, files, health probes and sessions.

Before a unit starts, ``credentials.py`` writes its secrets, in memory where the machine allows it, and
``shipped_files.py`` writes the files that were deployed with it. While it runs, ``probes.py`` checks its health,
and ``sessions.py`` buffers an operator's input and output. ``logs.py`` reads its log, which ``kept_logs.py`` keeps
when the unit leaves the machine. A position in a log stays valid when the log is rotated or moved, so a follower
loses nothing. Read ``labels.py`` first: it says how the processes and files of a unit are recognized.
"""
