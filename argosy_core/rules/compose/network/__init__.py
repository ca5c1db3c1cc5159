"""Translates the networks, published ports and routes of a Compose project.

A route tells the cluster's reverse proxy which requests go to a service. ``routing.py`` runs first: it adds the
routes of ``--route``, and has ``closing.py`` and ``safe_ports.py`` decide which ports stay published.
``networking.py`` then writes the networks, names and ports of each service. No port may be open by accident: a
service with only internal networks publishes nothing, a protected route closes the port that it serves, and a
database's new port is bound to the loopback address by default. ``rerouting.py`` applies the rules of ``--route``
to a live release, without its Compose file. Read ``networking.py`` first.
"""
