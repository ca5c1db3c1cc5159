"""Events of the fleet: what a change of a record means to an operator, and the port of the archive that keeps them.

Each voter follows the store's revisions, and passes every changed record with its previous value to ``units.py``,
``machines.py`` or ``operations.py``. They return notes, which become the events of ``rows.py`` and go into the
voter's own archive (``port.py``). Events are not keys of the store. Notes depend only on their revision, so all voters
derive the same ones without talking to each other. The archive records which events it lacks, so a reader
can tell a gap from a quiet time. Read ``rows.py`` first.
"""
