"""An HTTP/1.1 and HTTP/2 server with limits on what clients may occupy.

``server.py`` accepts connections, with ``tls.py`` in front where an address has TLS. ``connection.py`` parses
HTTP/1.1 and hands over each request in order, and ``http2.py`` gives each stream of gRPC a handler. The server
shares its event loop with the host's actors, so no client may take all of its memory or time. ``clients.py`` and
``budget.py`` limit connections, buffered bytes and waiting times, and ``backlog.py`` spreads long work over several
turns of the loop. Read ``request.py`` first, which is what handlers see, and then ``connection.py``.
docs/reference/client-limits.md lists the limits.
"""
