"""The private network and the names of services, without I/O: records, addresses and generated configuration.

A machine asks to take part by writing a record (``records.py``), and the leader gives it a subnet (``subnets.py``).
The machine turns these records into a plan (``plan.py``), which it applies through ``port.py`` and saves, so that
it can repair its network without a quorum. What one machine has written is checked before others pass it to their
kernels. The leader also gives each service a virtual address (``services.py``). ``lookup.py`` resolves names to
such addresses, and ``translation.py`` writes the nftables rules that lead them to instances. ``isolation.py`` keeps
the containers of different networks apart. Read ``records.py`` first.
"""
