"""Commands that show what the cluster does and what is wrong with it, and that configure alerts.

``troubles.py`` lists what is wrong now, as the leader sees it, or as this host does if no leader answers.
``doctor.py`` begins with that list, and then runs the checks in its tables, to which a new check adds a row. The
examination changes nothing and needs no quorum, so a row must say if its check needs a leader. ``events.py``,
``figures.py`` and ``operations.py`` show history, resource usage and work in progress. ``notify.py`` and
``heartbeat.py`` store their URLs as secrets, and no answer or error may contain a part of one. Read ``troubles.py``
first.
"""
