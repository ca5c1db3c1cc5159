"""Parts of the machine actor: its lease, its record, and the states of its units in the store.

``lease.py`` renews the lease by which the cluster knows that the machine is alive. ``states.py`` writes the state
and the endpoints of each unit under that lease, so they disappear when the machine is lost. Three rules keep an
exclusive unit from running twice. It starts only after its state is in the store. It is stopped at a local
deadline, which only a confirmed renewal extends, and which lies before the lease's expiry. Its state is deleted
only when none of its processes is left. Read ``lease.py`` first, after ``actors/machine.py``.
"""
