"""The client's side of ``argosy cluster rebuild``, which recreates a lost cluster from its backups.

``lost_cluster.py`` reads the backups, and changes nothing. ``steps.py`` first checks that the new machines have the
necessary programs and space. It then puts the new cluster on hold, and prepares its network and storage. A cluster
on hold does not touch the old one, so a rebuild can be rehearsed while that still runs. Only when the user confirms
that the old machines are off does it restore everything, and direct traffic to the new cluster. Each step looks at
the cluster first, so the command can be interrupted and repeated. ``report.py`` says what cannot be brought back.
Read ``steps.py`` first.
"""
