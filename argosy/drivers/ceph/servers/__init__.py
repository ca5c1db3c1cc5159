"""Sets up, watches and removes the Ceph servers of this machine."""
