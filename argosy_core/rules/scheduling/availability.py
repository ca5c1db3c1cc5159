"""Which instances of a template are down: MaxUnavailable= needs that for each unit that is to move."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice


class Availability:
    """Checks each instance once, a few at a time, and again when it has changed."""

    def __init__(self, instances: Iterator[str]) -> None:
        #: the instances that should run; complete only if :attr:`is_known`
        self.launched: set[str] = set()
        #: complete only if :attr:`is_known`
        self.down: dict[str, None] = {}
        #: when it was last needed, in seconds since 1970
        self.used_at = 0.0
        self._unread: Iterator[str] | None = instances
        self._changed: set[str] = set()

    @property
    def is_known(self) -> bool:
        """Whether all instances have been checked."""
        return self._unread is None and not self._changed

    def note(self, unit: str, exists: bool) -> None:
        """An instance has changed."""
        self.down.pop(unit, None)
        self.launched.discard(unit)
        if exists:
            self._changed.add(unit)
        else:
            self._changed.discard(unit)

    def check(self, is_down: Callable[[str], bool], most: int, is_launched: Callable[[str], bool] = bool) -> int:
        """Check at most so many instances; returns their number."""
        units = [self._changed.pop() for _ in range(min(most, len(self._changed)))]
        if self._unread is not None:
            units += islice(self._unread, most - len(units))
            if len(units) < most:
                self._unread = None
        self.down.update(dict.fromkeys(filter(is_down, units)))
        self.launched.update(filter(is_launched, units))
        return len(units)
