"""Kubernetes' own programs as clients of the executable ``etcd``."""
