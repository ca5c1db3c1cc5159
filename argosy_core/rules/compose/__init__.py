"""Translates the output of ``docker compose config`` into a project of unit files.

``source.py`` reads that output into the types of ``model.py``. ``translation.py`` then makes a unit for each
service, and lets the module of each subject add its lines through the shared state in ``context.py``. At the end,
the cluster's own parser checks the generated files, and each problem is reported at the Compose key that caused it.
A key is either a field in ``model.py`` or listed in ``keys.py``, and any other but ``x-*`` is refused. Refusals are
collected (``report.py``), so that the author sees them together. To support a new key, follow
docs/internals/extending.md#support-a-compose-key. Read ``translation.py`` first.
"""
