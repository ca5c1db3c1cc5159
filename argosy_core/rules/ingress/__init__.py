"""The ingress and its certificates, without I/O: routes, records and the configuration of HAProxy.

A route sends the requests for a host name and path to a service. ``claims.py`` derives the routes from the stored
unit files, and they are stored as in ``records.py``. On each ingress machine, ``table.py`` joins them with the
endpoints of instances, and the result goes through the port in ``proxy.py`` to HAProxy (``haproxy/``). An instance
gets a route's requests only if its service holds that route or is taking it over. Before a planned stop,
``pauses.py`` lets visitors wait instead of failing. ``floating.py`` and ``keepalived.py`` move an address between
the machines by VRRP. ``certificates/`` decides about TLS certificates, and ``outages/`` finds routes that fail
their visitors. Read ``records.py`` first, and then ``proxy.py``.
"""
