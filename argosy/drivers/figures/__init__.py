"""Reads the usage of this machine and its units from the kernel's files, and keeps a day of it on disk.

For each sample, ``machine.py``, ``disks.py`` and ``units.py`` read the counters, and ``rates.py`` compares those of
units with the sample before. ``archive.py`` keeps the samples of the last minutes in memory, and one row a minute
in the files of ``rings.py``. These files have a fixed size and are not synced, so a power cut costs the last
minutes. One daemon thread does the work, so a disk that hangs holds up neither the event loop nor the end of the
host. Read ``port.py`` first.
"""
