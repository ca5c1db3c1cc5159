"""CBOR over TCP with mutual TLS: messages between hosts, and from clients.

``router.py`` gives out references to the actors of other machines. ``codec.py`` encodes a message for one of them,
``frames.py`` puts its length in front, and ``tcp.py`` sends it over a link that began with the exchange in
``handshake.py``. Messages arrive at most once, and small ones in order for each machine and lane; a lane is a separate
connection, so that bulk data does not delay control messages. A type of message is known by a number that is never
given to another type. A machine's identity is its certificate, not its address (``tls.py``, ``ca.py``). The command
line uses the blocking clients in ``client.py`` and ``local.py``. Read ``router.py`` first.
"""
