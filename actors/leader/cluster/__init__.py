"""The cluster itself: its voters, its retiring machines, and the paths between machines.

Each file has one actor of the leader. ``voter_manager.py`` promotes machines to voters, replaces lost voters, and
spreads the votes over sites. ``reach_monitor.py`` finds broken network paths, and ``surveyor.py`` measures the
round trips between sites. ``retirements.py`` keeps the planned removal of a machine going. ``etcd_keys.py`` copies
the store's keys into an external etcd, from where Argosy never reads them. A feature that wants another leader asks
the reach monitor to step down, so that no two features pass the leadership back and forth. Read
``voter_manager.py`` first.
"""
