"""The keys of a service's unit file outside [Container], which systemd calls directives.

``KEYS`` in ``keys.py`` has a handler for each key, by section. The parser calls it with the draft of the spec and
the value of one assignment. It stores the parsed value in the spec, or raises ``ValueError``, which the parser
reports with the file, line and key. ``values.py`` has the parsers of simple values, and keys with a syntax of their
own have a module each. ``ignored.py`` lists the keys of systemd that have no effect here, and ``native.py`` those
that work only where systemd runs the units. Read ``keys.py`` first.
"""
