"""Mounts replicated volumes on this machine.

A block volume is ext4 on an RBD image (``block.py``), and a shared volume is a directory of CephFS (``shared.py``).
Each uses the kernel's client or FUSE. A volume is first connected, which yields the client's address, and then
mounted at its place. With that address, another machine can put the client on Ceph's blocklist (``fences.py``).
Mounts outlive the host process, and the next one adopts them from the records of ``place.py``. Only child processes
touch a mount or its device, since either can hang. Read ``volumes.py`` first.

Containers get bind mounts, because a volume of the engine could be pruned, or be empty after a forced unmount. Mount
points are in ``/run``, so that deleting a data directory does not delete all copies of its volumes. An image is created
and formatted only once: a vanished or damaged volume must fail to mount, not become an empty one.
"""
