"""Timer units, and the schedules by which they start services.

``timer.py`` has the keys of a ``.timer`` file, and computes when the timer elapses next. ``calendar.py`` parses and
evaluates systemd's calendar events, and ``cron.py`` translates the schedules of crontab(5) into such events. A
timer belongs to the whole cluster and not to a machine, so what systemd counts from a boot counts from the start of
the timer. The time is always an argument, and a randomized delay is the same on every machine, so that a new leader
computes the same moment. Read ``timer.py`` first.
"""
