"""A cache of parsed files whose capacity can follow the size of the cluster."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Hashable


class Cache[**P, T]:
    """Works like ``functools.lru_cache``, but keeps its entries when ``capacity`` changes. Threads may share it."""

    def __init__(self, function: Callable[P, T], capacity: int) -> None:
        self.capacity = capacity
        self._function = function
        self._results: OrderedDict[Hashable, tuple[T]] = OrderedDict()

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> T:
        """Return the function's result, which is computed unless it was asked for recently."""
        key = (args, *kwargs.items()) if kwargs else args
        entry = self._results.pop(key, None) or (self._function(*args, **kwargs),)
        self._results[key] = entry
        while len(self._results) > self.capacity:
            self._results.popitem(last=False)
        return entry[0]

    def cache_clear(self) -> None:
        """Forget all results."""
        self._results.clear()
