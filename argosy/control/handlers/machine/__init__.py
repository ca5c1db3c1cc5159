"""Commands about the machines of the cluster: their roles, their load and their maintenance.

``machines.py`` lists and removes machines, ``cluster.py`` shows the cluster's status, and ``members.py`` changes
who votes and who leads. Commands for maintenance do not move or reboot anything themselves. ``drains.py``,
``reboots.py`` and ``rebalancing.py`` store what is wanted, and the leader and the machines act on it. A drain, for
example, is an entry in the machine's record of orders; its command then waits until the units work elsewhere. Ending a
drain brings no healthy unit back. Read ``machines.py`` first, and then ``drains.py``.
"""
