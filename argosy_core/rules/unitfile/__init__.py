"""Parses unit files, which have systemd's syntax and describe services, containers and timers.

A client merges drop-ins into the text (``dropins.py``), and the store keeps that text. ``parser.py`` splits it into
assignments (``syntax.py``), passes each to the handler of its key in ``directives/``, ``container/`` or
``timers/``, and checks the rules between keys (``rules.py``). The result is a ``UnitSpec`` (``spec.py``), a
``TimerSpec``, or an error with all problems. Hosts parse stored texts again, so a change of the parser must not
change what they mean: each is read in its own dialect (``dialect.py``), and ``legacy.py`` is never corrected. A new
key declares its first version (``since.py``), because older hosts refuse it. Read ``parser.py`` first.
"""
