"""The scheduler, which decides on which machine each unit runs.

Every voter keeps a view of the stored units, machines and placements (``view.py``), which rests on an index for each
subject (``view_index.py``). Only the leader acts. It works in passes. A pass examines the units that have changed or
are waiting, runs its phases over them, and writes the resulting placements. Phases neither wait nor write to the store.
``place_values.py`` computes what a placement tells its machine, and ``holds.py`` decides whether the unit may start
there. A unit is placed elsewhere only by a transaction that finds no state of it on another machine, except for a
planned move that starts the new instance first (``reliefs.py``). A phase that wants to move a unit off a live machine
asks ``eviction.py``, which guards against outages and loss of data. Begin with ``scheduler.py``, and then read
``phases.py``.
"""
