"""Conformance with etcd and systemd: third-party test suites, unmodified, and differential tests."""
