"""Histories of v3 clients on real members under faults; :mod:`tests.histories` checks them."""
