"""etcd's v3 API, shared by its JSON gateway and gRPC.

``json_gateway.py`` and ``../grpc/`` each present a call as an ``Exchange`` (``exchange.py``), so one handler serves
both protocols. ``request.py`` checks the caller's right to the method, and only then runs its handler, which checks
the rights to the keys. The handler turns the message into a command or a read of the store, with the pure functions
of ``convert.py``. ``messages.py`` lists all methods and messages, whose names and field numbers must be those of
etcd's protocol. Read ``request.py`` first.
"""
