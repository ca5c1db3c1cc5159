"""Prepares and preserves what containers mount: the engine's volumes, paths of the machine, and secrets.

Before a container starts, ``secrets.py`` writes its secret files, and ``owners.py`` and ``private_keys.py`` set the
owners of mounted files. A container may have left symbolic links in a folder that it could write to, so
``paths.py`` follows only links that lie directly in the system's directories. Data must outlast its container. So
``kept_volumes.py`` hands anonymous volumes to the unit's next container, and ``anchors.py`` protects the volumes of
a stopped unit from ``docker volume prune``. The functions here block. Read ``kept_volumes.py`` first.
"""
