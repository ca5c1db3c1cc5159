"""Turns the labels of Traefik 2 and 3 into routes.

``labels.py`` reads a service's labels as a tree. ``routers.py`` makes routes of its routers, from their rules
(``rules.py``), middlewares (``middlewares.py``) and entry points (``entry_points.py``). ``adoption.py`` shows these
routes, and adds them to the units only with ``--adopt-routes``. What is not understood may be a protection, and
gives no route. A service gets all of its routes or none, because an open router may cover the paths of a protected
one. ``neighbours.py`` looks for the same danger between services. Read ``adoption.py`` first.
"""
