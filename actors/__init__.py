"""The Pykka actors of a host: each owns one part of its state, and reaches the outside only through ports.

``raft_peer.py`` keeps a voter's replica of the store, which other actors read, watch and change through
``store_client.py``. The actors in ``leader/`` decide what runs where, and write that to the store. On each machine,
``machine.py`` follows those decisions, and runs a ``unit_manager.py`` for each unit (a container or process). Time,
randomness, disk and network come only from the interfaces in ``ports.py``, so the same code runs in the simulator.
An actor loses its memory when it is restarted, and must be able to continue from the store, the disk or its parent.
Read ``store_client.py`` first, and then ``lock_manager.py``, a complete feature.
"""
