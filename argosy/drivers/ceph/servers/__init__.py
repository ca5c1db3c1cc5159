"""Sets up, watches and removes the Ceph servers of this machine.

A machine that runs such servers is a *member* of the storage. ``port.py`` takes the requests of the actors, and
``machine.py`` does the work. ``files.py`` keeps the member's configuration, keys and data, and ``survey.py`` reads
the state of the storage. Most functions here block, so they must not be called on the event loop. No read or write
of a volume depends on a Ceph manager, which runs only for housekeeping. ``last_copy.py`` recovers the storage from
its last member, and ``external.py`` checks a Ceph that the operator runs. Read ``machine.py`` first.
"""
