"""The HTTP and gRPC APIs of a host: etcd's, fleet's, FleetLock and the web page.

``listener.py`` owns the sockets, and ``server.py`` routes each request to its API. ``policy.py`` decides what the
caller may do, and the APIs only word its refusals. Handlers reach the store through ``backend.py``, and write the
answer when it arrives. They share the host's event loop, so they must never block, and large answers are sent in
small steps between other work. An agent has no copy of the store, so ``agent_proxy.py`` forwards its clients'
requests to a voter's ``relay.py``, where they never have an administrator's rights. Read ``server.py`` first, and
then the table of routes in ``policy.py``.
"""
