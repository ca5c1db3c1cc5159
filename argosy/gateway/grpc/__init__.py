"""etcd's v3 API over gRPC.

``server.py`` finds the method that a new HTTP/2 stream calls, and ``call.py`` reads the call's messages and writes
its answers and status. This folder only translates: the handlers are in ``../v3/``, and serve the JSON gateway too.
There is no generated code, because ``protobuf.py`` builds its classes from the tables in ``../v3/messages.py``. An
agent has no store, so ``forwarding.py`` passes its calls to the JSON gateway of a voter. Read ``call.py`` first.
"""
