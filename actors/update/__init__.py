"""Updates of this machine: download, staging, reboot and the health check afterwards.

The updater writes a new system release to the inactive slot, takes the reboot lock, has the machine drained, and
reboots. ``judge.py`` compares the machine's probes before and after, and the new version is then kept or rolled
back. ``turn.py`` adds the machine's part in a round of reboots or security updates. A pure function chooses each
step from the present facts, and the updater takes one at a time. All that it needs after a restart is in the boot
record or the store, or is checked again. Read ``updater.py`` first.
"""
