"""The drivers of the ingress: HAProxy, keepalived and the clients of ACME servers.

``port.py`` passes the wanted routes and certificates to ``driver.py``, which runs on a thread. The driver changes
servers and certificates through HAProxy's runtime API, and routes by a reload. HAProxy checks a new configuration
before that replaces the files which a restart would use. HAProxy itself is the only record of its state, so a new
host process takes it over by asking. ``issuer.py`` obtains certificates, and ``announcer.py`` writes the files with
which keepalived holds a floating address. Read ``driver.py`` first.
"""
