"""Creates and upgrades hosts: on machines that are reached over ssh, or as a cluster on this computer.

``addition.py`` has the steps of ``machine add``. It checks all machines before it changes any, installs Argosy
through ``ssh_install.py``, and starts the hosts. ``package.py`` assembles the Debian package from downloads whose
digests are pinned. ``upgrade.py`` installs a package, on trial if it can, and stops at the first machine that rolls
back. ``trial.sh`` runs on the machine, and rolls back by itself unless the client confirms the new version. Secrets
travel through the ssh connection, and never in a command line. ``local_cluster.py`` runs the hosts of ``argosy up``
as processes on loopback. Read ``addition.py`` first.
"""
