"""The demonstrations that ``argosy demo`` and ``argosy demo-update`` run.

Each demo creates a cluster on this computer, deploys an example, and causes faults or updates while a client sends
requests. ``failover.py`` loses a machine and then the quorum. ``update.py`` rolls out a good version of the
machines' system, and then a broken one. ``wordpress/`` deploys a Compose project on the machines of ``lab/``.
``stage.py`` starts and stops a local cluster, and displays the steps. A demo checks what it shows, and fails if a
step does not hold. It also stops its machines when it is interrupted or loses its terminal. Read ``failover.py``
first.
"""
