"""The drivers of Ceph, which stores replicated volumes.

``servers/`` runs the Ceph daemons of this machine, and ``clients/`` mounts volumes for its units. Both send most
requests through ``helper.py`` to a process that runs ``bindings/``; the servers also run Ceph's programs. The host
process never loads Ceph's bindings itself, because they belong to the system's Python and their calls cannot be
interrupted. The clients and servers are loaded at their first use, so a cluster without replicated storage does not
pay for them. Read ``helper.py`` first.
"""
