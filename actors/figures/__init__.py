"""Measures the resource usage of each machine and its units, and tells the voters the current values.

These values, such as CPU, memory and disk space, are called figures. ``monitor.py`` runs on each machine. It takes
one sample after the other, notices full disks, exports the latest sample through ``metrics.py``, and reports to the
voters. There ``collector.py`` keeps the current figures of all machines for commands and for the scheduler. It
keeps them in memory only, so measuring adds nothing to the Raft log. A value that could not be measured has no
metric, instead of a zero. Read ``monitor.py`` first.
"""
