"""Authenticates callers of the APIs: etcd's users, operators and units."""
