"""The verbs that show what the cluster does and what is wrong with it, and that configure alerts.

``trouble.py`` has the list of present troubles, ``doctor``, and the probes for which ``doctor`` asks other hosts.
``figures.py`` shows resource usage over time, ``metrics.py`` concerns what Prometheus scrapes, and ``notify.py``
configures notifications and the heartbeat. ``actor.py`` lists a host's actors and sends them messages.
``action.py`` asks what an action of the web console would do, without doing it. Read ``trouble.py`` first.
"""
