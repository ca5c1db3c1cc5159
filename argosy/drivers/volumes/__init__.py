"""The data of volumes on this machine: read, staged, replaced and restored.

``port.py`` reads a volume as a tar stream, and fills one from another machine's stream or from a backup
(``restic.py``). New data is normally written to a staging directory, and exchanged with the old by rename(2) once
it is complete. The names in that directory record the progress, so each step can be repeated after a crash. No
symbolic link inside a volume is followed, because a unit's user may have put it there. The mount of a replicated
volume may hang, so only child processes touch it (``mounted.py``). Read ``staging.py`` first, and then ``port.py``.
"""
