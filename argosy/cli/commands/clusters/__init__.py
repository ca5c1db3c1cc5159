"""The commands of ``argosy cluster`` and ``argosy machine``.

``cluster.py`` and ``machine.py`` define the two groups, and load the larger commands only when they are used.
``install.py`` adds machines over ssh, ``join.py`` prints what a machine needs to join by itself, and ``upgrade.py``
upgrades Argosy. Their steps are in ``../../provision/``. ``recovery.py`` has the commands for disasters: snapshots
of the store, the takeover by a standby server, and the restart from one surviving host. That restart is refused
while a majority of the voters is reachable, and ``lost_quorum.py`` makes all checks before it recovers anything.
Read ``cluster.py`` first.
"""
