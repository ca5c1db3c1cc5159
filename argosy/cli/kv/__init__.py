"""Clients that follow keys of the store: ``kv render`` and ``kv watch-exec``."""
