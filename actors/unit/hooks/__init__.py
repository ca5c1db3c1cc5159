"""Hooks: the steps that prepare a run of a unit and clean up after it.

Each hook provides one resource, such as ports, secrets, volumes or a network. ``runner.py`` prepares them in the
order of ``table.py``, so each may rely on those before it, and cleans them up in reverse. The unit manager can be
restarted between any two calls. So preparing and cleaning up must be idempotent, and whatever a hook must remember
belongs in the run's notes, which outlive the manager. To add a hook, derive it from ``Hook`` and list it in the
table. Read ``hook.py`` first, and then ``ports.py`` as an example.
"""
