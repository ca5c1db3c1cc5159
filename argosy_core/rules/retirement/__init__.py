"""The retirement of a working machine: its record, and the decisions about what must leave it first.

``argosy machine retire`` begins with a plan, which changes nothing and names what cannot leave. ``evacuation.py``
finds another machine for each unit and local volume by the scheduler's own rules, and ``storage.py`` decides
whether the replicated storage can do without the machine. The leader then takes units, traffic, storage, images and
the vote off the machine, and removes it last. Machines retire one at a time, and the progress is stored, so a new
leader continues it. ``troubles.py`` reports a retirement that needs a person. Read ``records.py`` first.
"""
