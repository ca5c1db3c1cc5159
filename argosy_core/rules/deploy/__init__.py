"""Decides how units get a new version: rolling updates, rolling restarts, and what ``--prune`` may destroy.

``health.py`` judges each unit from the state that its machine reports. ``rollout.py`` and ``restart.py`` choose the
units to change next, and ``replacement.py`` decides each step by which a new run replaces an old one.
``overlap.py`` has the rules for running both at once. The old run stops only if the new one works, if the old one
could start again, or if a person has forced that; ``replacement.py`` names the one exception. Time alone never
makes a run ready. Progress is kept in stored records, so any leader can continue. Read ``replacement.py`` first,
and then ``rollout.py``.
"""
