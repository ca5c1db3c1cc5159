"""The commands that plan, begin and carry out the retirement of a machine.

A retirement moves everything off a working machine, and then removes it from the cluster. ``planning.py`` makes the
plan, and ``api.py`` begins the retirement. The leader then takes one step after the other: it moves units and local
volumes (``workloads.py``), visitors (``traffic.py``), copies of storage and images (``copies.py``), and the vote
(``vote.py``). Each part answers from the cluster's present state whether it is finished. So any step can be
repeated, also by a new leader, and the machine is removed only when all parts agree at once. Start reading at
``steps.py``.

The machine is removed while it runs, because neither of two voters can commit the other's removal alone. The drain has
no deadline, which would stop what has not moved. A failure moves nothing back, which would stop the services a second
time. Machines retire one at a time, because two plans would count on the same room, copies and voters.
"""
