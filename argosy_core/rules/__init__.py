"""The rules of the cluster's init system, without I/O: unit files, placement, rollouts and updates.

Actors pass in stored records and the time, and carry out the decisions that they get back. Nothing here reads a
clock, a disk or the network. Each folder holds one subject, and imports only the folders before it in the order of
``tests/test_tidy.py``. Read ``records/`` first, for what is stored. ``compose/`` then translates a project into
units, as systemd has them; ``unitfile/`` parses those, ``scheduling/`` chooses their machines, and ``service.py``
is the state machine that runs one. The other files at the top are shared, such as ``conflicts.py``, which says
which operations may overlap, and ``version.py``, which keeps a feature off until the hosts are upgraded.
"""
