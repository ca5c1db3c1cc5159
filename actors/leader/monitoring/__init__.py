"""Notifications, the heartbeat and the metrics of the whole cluster.

``notifier.py`` looks at what is wrong with the cluster, turns that into notices, and delivers them to each
configured target. A notice is stored before it is sent, and so is the beginning of each attempt, so a new leader
can continue the delivery. ``heartbeat.py`` calls the URL of an outside monitor, which can raise the alarm when the
calls stop. ``gauges.py`` exports the metrics of the whole cluster on the leader alone, so that each series exists
once. Read ``notifier.py`` first.
"""
