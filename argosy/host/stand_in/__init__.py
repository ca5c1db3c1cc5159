"""Keeps a busy host's lease and term, without its actors.

See docs/decisions/failover.md#a-thread-stands-in-for-a-busy-loop.
"""
