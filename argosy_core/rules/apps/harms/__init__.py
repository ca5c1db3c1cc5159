"""The check before a deployment: what would the new release destroy or expose that the live one has?

Where the right result is clear, the translation simply produces it. A *harm* is what remains: a change that may be
intended, and that only the user can decide. ``comparison.py`` puts the two releases beside what only the client
knows (``evidence.py``), and ``check.py`` collects the harms, with one module for each kind. The cluster lists them
in a plan, and refuses a deployment that has not accepted them, unless a harm is declared not to stop one. Rollbacks
and restores are never checked. Read ``harm.py`` first, and then ``check.py``.
"""
