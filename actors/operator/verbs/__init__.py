"""The verbs that hosts accept, each with the type of its arguments.

Clients and hosts both import these modules, so they must stay cheap to load: no actors, no store, no handlers.
A constant that ends in ``_HERE`` is a ``host.*`` verb, which one host sends to another.
"""
