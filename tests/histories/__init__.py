"""Checks of what clients saw against the guarantees of etcd's v3 API (etcd.io/docs/v3.6/learning/api_guarantees)."""
