"""The drivers, which act on the real machine: processes, containers, disks, the network and system images.

Actors reach the outside world only through *ports*, which are Python protocols. The drivers implement them, usually
in a folder's ``port.py``, and the host process hands them to its actors. A driver imports no actor, and must not
block the event loop, so slow work runs in a thread or a child process. Some programs here run beside the host
process and outlive it, such as ``shim/`` and ``container_guard.py``. Those two start without ``site-packages``, so
all that they import, including this file, may need only the standard library. Read ``processes/port.py`` first, and
then ``fence.py``, which stops exclusive units before the machine's lease ends.
"""
