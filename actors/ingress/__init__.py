"""The actors that configure the ingress, which is the cluster's HAProxy, and obtain its certificates.

On the leader, ``route_keeper.py`` derives routes from the stored units, and ``certificate_manager.py`` obtains and
renews certificates. On each ingress machine, ``ingress.py`` follows routes, endpoints and certificates through
``sources.py``, and configures HAProxy. It also confirms that an instance which is about to stop has no requests
left. HAProxy runs as a unit of its own, so it outlives that actor. ``address_keeper.py``, ``floating_address.py``
and ``record_keeper.py`` lead visitors to a working machine, by a floating address or by DNS. The leader commits its
choice of an address's holder before it asks the provider to move the address. Read ``ingress.py`` first.
"""
