"""Timers, which start jobs on a schedule, as systemd's timers do on one machine.

``timers.py`` follows the stored timer units on the leader. When one elapses, a single transaction records the
elapse and starts its service. That transaction holds only while this host leads and neither record has changed, so
each elapse starts the service at most once in the whole cluster, even across a change of leader. ``held_jobs.py`` finds
the stopped service that keeps a timer from starting an application's job. Read ``timers.py`` first.
"""
