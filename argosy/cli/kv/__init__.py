"""Clients that follow keys of the store: ``kv render`` and ``kv watch-exec``.

``keys.py`` reads and watches keys, either through the HTTP API that a unit gets, or through an administrator's
session. ``render.py`` fills a Jinja2 template with their values, and replaces its file atomically whenever the text
changes. ``watch_exec.py`` runs a command for each change, one at a time and in their order. Both keep trying while
the store does not answer. The rendered file stays as it is meanwhile, and the watch continues at the revision that
it had reached. Read ``keys.py`` first.
"""
