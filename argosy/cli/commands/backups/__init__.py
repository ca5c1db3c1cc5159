"""The commands that back up, restore and rebuild applications and clusters.

``app.py`` has the commands for an application, and ``cluster.py`` those for the cluster's own state. They do not
copy the data of a backup or a restore themselves: they have the cluster start a service that does, and follow it,
so the work goes on if the client is lost. That service's program is in ``../../apps/backups/``. A rebuild is
different, because the client takes its steps: ``rebuild.py`` calls ``../../rebuild/``, and must be repeated if it
is interrupted. ``options.py`` has the options that these commands share with ``volume backup``. Read ``app.py``
first.
"""
