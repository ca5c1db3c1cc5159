"""The verbs that hosts accept, each with the type of its arguments.

A verb is the name of a command, such as ``kv.get``. Calling it makes the message that a client sends, and a verb
with a typed answer also reads the reply. A constant that ends in ``_HERE`` is a ``host.*`` verb, which one host
sends to another. Clients and hosts both import these modules, so they must stay cheap to load: they import no
actors and no handlers. An answer whose type is slow to import is deferred, as in ``cluster.py``. ``apps/``,
``backups/``, ``monitoring/`` and ``traffic/`` group the larger subjects. Read ``kv.py`` first.
"""
