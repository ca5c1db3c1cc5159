"""The basic ports, which are the interfaces through which actors reach the outside world, and their data types.

An actor gets its ports from its constructor, and cannot tell a real implementation from a simulated one. Nothing in
this folder does I/O. Read ``protocols.py`` first: it defines the clock, random numbers, the disk, the network,
local volumes, the two slots for system images, and an external etcd. ``replicated.py`` and ``warm_copies.py`` are
the ports for replicated volumes and for a standby's copies of volumes. The other files define what passes through
ports. The launcher imports ``boot_record.py`` and the container guard imports ``guard_reports.py``, so those two
and this file must need only the standard library.
"""
