"""Writes the configuration and the runtime commands of HAProxy, and reads its logs and counters.

``config.py`` assembles the configuration from the parts in the other files, such as the frontends in
``listeners.py``, the options of routes in ``route_rules.py``, and the queue for held requests in
``waiting_room.py``. ``unit.py`` has the unit that runs HAProxy. Servers change while it runs, but rules only by a
reload, which may fail. So ``enforcement.py`` keeps an instance out until the running configuration has the
protections that it needs. Users never supply lines of configuration: their host names and paths are validated, and
their options are escaped. Everything must work with HAProxy 2.6 and later. Read ``config.py`` first.
"""
