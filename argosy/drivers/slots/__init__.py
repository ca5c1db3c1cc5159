"""The two slots from which a machine starts, and the releases that are written to them.

A *slot* is a directory or a partition that holds one version of Argosy, or of the whole system. A release arrives
in chunks, and ``store.py`` writes it to the slot that is not running. That slot is marked unbootable before its
first byte changes, and bootable only after every file was read back and verified. The launcher (``../boot.py``) or
systemd-boot (``loader.py``) then starts the new version on trial, and returns to the other slot if it fails. Disk
operations run in one thread, one at a time. Read ``store.py`` first.
"""
