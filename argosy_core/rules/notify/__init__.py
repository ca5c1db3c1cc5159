"""Notifications without I/O: which troubles are reported and when, their text, and the targets that get them.

The leader passes the current troubles to ``damping.py``, which waits until one has lasted or has stayed away, and
groups such changes into a numbered notice. ``messages.py`` writes the text, and ``delivery.py`` tracks each
target's progress and retries. A notice is stored before it is sent, so a change of leaders may repeat a message,
but does not lose it. Messages leave out what an application has printed, and the URLs of targets are kept as
secrets. ``heartbeat.py`` and ``standby_alarm.py`` cover the case that the cluster itself cannot report. Read
``records.py`` first, and then ``damping.py``.
"""
