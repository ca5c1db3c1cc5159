"""Carries out a release, which gives an application all of its new unit files or none of them.

The leader repeatedly calls ``step`` in ``release.py`` with the application's record and the state of its units. It
commits the new record and the returned edits of units (``edits.py``) in one transaction, so any leader can
continue. A release pulls images and takes snapshots (``preparation.py``), updates its units in the order of their
dependencies, goes live, and destroys the units that it lacks. After a failure, ``rollback.py`` brings the old files
back. If the old version then does not work either, ``way_forward.py`` returns to the new one, which is not rolled
back automatically again. Every change of the record must be allowed by the tables in ``states.py``. Read
``release.py`` first.
"""
