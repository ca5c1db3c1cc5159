"""Parts of the unit manager, which supervises one unit on this machine.

Automatic restarts aside, a unit starts only once the store records, under the machine's current lease, that it runs
here (``permission.py``). ``executor.py`` then feeds the events of its container or processes into a pure state machine,
and carries out the resulting actions. ``hooks/`` prepares each run, and ``drivers.py`` hides the differences between
containers and processes. ``reporter.py`` tells the machine about every change of state, and ``withdrawal.py`` takes the
unit out of the traffic before a planned stop. The manager may be restarted at any moment without disturbing the unit.
Read ``executor.py`` first, after ``actors/unit_manager.py``.
"""
