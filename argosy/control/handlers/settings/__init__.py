"""The commands that export the settings of the cluster, and that plan the steps to other settings.

``stored.py`` derives the present settings from the records in the store, and an export returns them without any
secret. A plan compares them with the wanted settings section by section, each after those that it may depend on.
The files whose names end in ``_steps`` plan the sections, with the help of ``planner.py``. Neither command changes
anything. A plan is a list of ordinary commands, which the client sends afterwards, so each change passes the usual
checks. Read ``api.py`` first.
"""
