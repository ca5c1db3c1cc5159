"""Tells a lasting fault from a passing one."""

from __future__ import annotations

from collections.abc import Callable, Iterable

#: The ids of two machines.
Pair = tuple[str, str]


class Debouncer:
    """Counts consecutive observations rather than seconds, so that a pause of the observer proves nothing."""

    def __init__(self, confirmed: Iterable[Pair], to_confirm: int, to_clear: int) -> None:
        self.confirmed = set(confirmed)
        self._to_confirm = to_confirm
        self._to_clear = to_clear
        self._contradictions: dict[Pair, int] = {}

    @property
    def is_in_doubt(self) -> bool:
        """Whether the latest observation of a pair contradicts what is confirmed."""
        return bool(self._contradictions)

    def observe(self, pair: Pair, holds: bool) -> None:
        """Note one observation."""
        count = self._contradictions.pop(pair, 0) + 1
        if holds == (pair in self.confirmed):
            return
        if holds and count >= self._to_confirm:
            self.confirmed.add(pair)
        elif not holds and count >= self._to_clear:
            self.confirmed.remove(pair)
        else:
            self._contradictions[pair] = count

    def retain(self, is_kept: Callable[[str, str], bool]) -> None:
        """Forget all other pairs."""
        self.confirmed = {pair for pair in self.confirmed if is_kept(*pair)}
        self._contradictions = {pair: count for pair, count in self._contradictions.items() if is_kept(*pair)}

    def peers(self) -> dict[str, list[str]]:
        """Return the other ends of each machine's confirmed pairs."""
        peers: dict[str, list[str]] = {}
        for one, other in sorted(self.confirmed):
            peers.setdefault(one, []).append(other)
            peers.setdefault(other, []).append(one)
        return peers
