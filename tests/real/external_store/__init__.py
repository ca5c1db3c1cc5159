"""Clusters that keep their log in a real etcd."""
