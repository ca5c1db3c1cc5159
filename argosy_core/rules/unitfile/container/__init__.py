"""Reads and checks the [Container] section, and the files that a container takes from its directory.

The section is that of Quadlet, Podman's format for containers under systemd. ``reading.py`` splits its values into
words (``words.py``), and passes them to the handlers in ``keys.py`` and ``engine_keys.py``, which
fill a ``ContainerSpec`` (``section.py``). ``assembly.py`` does that again at the start, if variables were unknown. The
client appends ``.volume`` and ``.network`` files to the unit's text (``companions.py``), so the cluster
stores nothing else. ``powers.py`` says what access to its machine each key gives a container, and an operator may
write only the keys that are listed for operators. ``legacy.py`` must not change, because stored units depend on it.
Read ``section.py`` first, and then ``reading.py``.
"""
