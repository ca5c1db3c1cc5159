"""Fixtures of the tests that compare our ``etcd`` with Debian's."""

from .servers import _nothing_is_left, _ours, pair, pair_v3

__all__ = ["_nothing_is_left", "_ours", "pair", "pair_v3"]
