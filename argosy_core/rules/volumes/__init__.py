"""Decides where the data of units is, and how it is moved, backed up and restored.

``usage.py`` tells which volumes a unit uses, which machine has them, and where the unit may therefore run: a unit
stays with the data that it has written. ``loss.py`` has the exceptions for a lost machine. Docker would create a
missing volume or path anew, so ``presence.py`` and ``missing_paths.py`` notice those that have disappeared.
``operations.py`` is the state machine of moves, restores and imports. It stages the new data before it switches to
it, except in a restore with ``--in-place``. Each phase is stored before its work begins, and all work can be
repeated, so any leader can continue. Read ``usage.py`` first, and then ``operations.py``.
"""
