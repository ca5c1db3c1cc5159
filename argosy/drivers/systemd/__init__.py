"""Runs the processes of units as services of systemd.

For each command of a unit, ``unit_file.py`` writes a service, and ``handle.py`` starts and watches it over D-Bus.
systemd sets up the processes, keeps their log and remembers how they ended, but Argosy alone decides what runs. So
``manual_jobs.py`` turns a ``systemctl start``, ``restart`` or ``stop`` into a request to Argosy. A separate service
(``fence.py``) stops exclusive units before the machine's lease ends, and needs neither the host process nor systemd
for that. That service starts without ``site-packages``. Read ``handle.py`` first, and
docs/decisions/units.md#systemd-only-runs-the-commands.
"""
