"""The indexes behind the scheduler's view, one for each subject.

``machines.py`` knows which machines are alive and may get units. ``places.py`` knows where units are placed and what
their machines report, and ``units.py`` what the unit files say. ``passes.py`` keeps what the scheduler's passes have
worked out. With them, a pass finds its units without reading all records. No index refers to another one in this
folder, and each states beside its fields what holds for them. Read ``../view_index.py`` first, which keeps them in step
with the store.
"""
