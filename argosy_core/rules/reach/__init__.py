"""Broken paths between machines that are up: the evidence, and the rules that interpret it.  Pure.

No machine can tell a broken path from a dead peer, so the leader compares what several of them see. ``voters.py``
judges the links between members of the store, ``tunnels.py`` the WireGuard tunnels, and ``ingresses.py`` the routes
that each ingress can serve. ``debounce.py`` counts consecutive observations instead of seconds, so a pause of the
leader proves nothing. Only faults are stored, and the next leader begins with those records, so an election moves
nothing back. Read ``records.py`` first; docs/decisions/failover.md#broken-paths explains the design.
"""
