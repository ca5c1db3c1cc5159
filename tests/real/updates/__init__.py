"""Releases, slots, the reboot lock and upgrades from the previous version, on real hosts."""
