"""Compares ingresses by the routes for which they can connect to an instance.

It compares the sets of routes. Comparing their numbers would take one site down to bring two others up.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from collections.abc import Set as AbstractSet
from itertools import permutations

from .debounce import Debouncer, Pair

#: The consecutive polls that change a result. Ingresses learn of a new instance at slightly different times.
_POLLS = 3


class Ingresses:
    """The leader's knowledge of the ingresses. In each pair, the second serves all routes of the first, and more."""

    def __init__(self, outdone: Iterable[Pair] = ()) -> None:
        self._outdone = Debouncer(outdone, to_confirm=_POLLS, to_clear=_POLLS)

    def observe(self, serving: Collection[str], routes: Mapping[str, AbstractSet[str]]) -> None:
        """Note the working routes of those of the serving machines that have answered."""
        self._outdone.retain(lambda worse, better: worse in serving and better in serving)
        for machine, other in permutations(serving, 2):
            if machine in routes:
                self._outdone.observe((machine, other), other in routes and routes[machine] < routes[other])

    def better(self) -> dict[str, list[str]]:
        """Return the better ingresses of each machine that has any."""
        found: dict[str, list[str]] = {}
        for worse, better in sorted(self._outdone.confirmed):
            found.setdefault(worse, []).append(better)
        return found


def yielding(serving: Collection[str], better: Mapping[str, Collection[str]]) -> set[str]:
    """Return the machines that lower their VRRP priority. Any other may take over, so all of those must be better."""
    found = set(better)
    while True:
        others = set(serving) - found
        safe = {machine for machine in found if others.issubset(better[machine])}
        if safe == found:
            return found
        found = safe
