"""Replicated storage with real Ceph, on machines in namespaces."""
