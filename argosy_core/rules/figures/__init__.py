"""CPU, memory, network and disk usage of units and machines: current values, and their series over a day.

Each machine measures itself through ``port.py``, and reports the values to the voters without being asked. A voter
keeps the latest reports in memory (``board.py``), so a listing waits for no machine. The series of ``series.py``
stay on the machine that measured them, and are combined when somebody asks. ``memory.py`` reduces the use of memory to
coarse steps, which ``estimates.py`` keeps for placement. Samples never enter the Raft log, because
they change constantly and may be lost without harm. Read ``values.py`` first.
"""
