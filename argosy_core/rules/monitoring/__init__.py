"""What Prometheus gets from a cluster: the settings of the metrics listener, and its service discovery.

``argosy cluster metrics`` stores the settings of ``listener.py``, and each machine opens the listener once it has
read them. The listener has no password, so outside the private network only the allowed ranges of addresses may
connect. Each machine also serves the list of targets in ``discovery.py``. That list includes lost machines, so that
Prometheus reports them as down. The metrics themselves are defined in the package ``metrics``. Read ``listener.py``
first.
"""
