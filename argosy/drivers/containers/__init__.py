"""Runs the containers of units in the Docker Engine.

``port.py`` gives each unit a handle (``handle.py``), which finds its container or has ``start.py`` create it.
``watch.py`` then follows its output, health and exit. The engine is the containers' parent, so they outlive the
host process, and the next one finds them by their labels. A request that the engine has not answered may still be
carried out, so each attempt to start first looks for an existing container. No call to the engine is made on the
event loop. ``engine/`` is the client of Docker's API, ``mounts/`` prepares volumes and files, and ``access/``
reaches into running containers. Read ``port.py`` first, and then ``start.py``.
"""
