"""The standby of a cluster's only voter: the copies that it keeps, and the takeover that uses them.

A voter is a member of the store's Raft group. If the only one is lost, an administrator can order the standby to
take over. ``sources.py`` chooses the backup from which each lost volume returns, and ``planning.py`` says what
returns, what is lost and what stays stopped. The standby's host recovers the store as it restarts with that order
(``orders.py``). The leader then follows ``steps.py``: it restores the volumes of each application, and starts its
units. Volumes that have survived are replaced last, so that no newer data is lost in vain. One stored record holds
all progress. Read ``takeover.py`` first.
"""
