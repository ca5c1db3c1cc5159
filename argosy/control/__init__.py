"""Executes commands on a host: identifies the caller, checks the rights, runs the handler, and keeps the audit log.

The actor in ``control.py`` looks each command's verb up in ``table.py``, which names the required right and a
function in ``handlers/``. That handler gets its typed arguments and a ``Call`` (``call.py``). It reads the cluster
through ``fleet_mirror.py`` and ``state/``; ``troubles/`` tells what is wrong with it. Except for locks, handlers change
the store only through ``Call.change``, which authorizes the written records (``write_rights.py``), keeps clones
isolated (``clone_guard.py``), and adds the audit entry to the transaction. Access is looked up per command, so
revocations affect open connections. Read ``call.py`` first, and then ``control.py``.
"""
