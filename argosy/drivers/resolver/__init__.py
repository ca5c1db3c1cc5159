"""The resolver: a process beside the host that answers DNS queries for services, and outlives the host process.

The host sends it a table of names, and then each change (``protocol.py``). ``server.py`` receives a query, and
``answering.py`` answers from the table, asks the host process, or forwards the query to another name server. Only
programs and containers of this machine may ask, and none of them can shut out the others (``quota.py``). A parent
process holds the sockets and replaces the child that serves them, so queries wait instead of being lost. Read
``__main__.py`` first, and then ``answering.py``. ``../network/resolver_keeper.py`` starts the resolver.
"""
