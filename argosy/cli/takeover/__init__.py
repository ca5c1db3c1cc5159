"""The client's side of ``argosy cluster takeover``, with which a standby server replaces a failed first server.

``standby.py`` finds the standby, and checks that the other hosts are silent. ``steps.py`` shows what will be lost,
requires the user's confirmation, and sends the order with the digest of the plan that was shown. The context file
is pointed at the standby before that, because the command may not live to see the result. ``followers.py`` then
waits through the restart of the host, until the sites answer. Each run begins with what the hosts say, so a
repeated command follows the takeover that is under way. Read ``steps.py`` first.
"""
