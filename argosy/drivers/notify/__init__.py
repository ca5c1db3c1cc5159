"""Sends notifications with apprise, in a short-lived process for each message.

``port.py`` starts the process, and ``__main__.py`` reads one request and writes its outcome. ``plugins.py`` sends
the message, and ``heartbeat.py`` calls the URL of an outside monitor. A process, unlike a thread, can be ended when
a server answers too slowly. A URL may contain a token, so it is passed on standard input, and the process's
standard error is discarded. For the same reason, apprise's own error messages are never passed on. Read ``port.py``
first.
"""
