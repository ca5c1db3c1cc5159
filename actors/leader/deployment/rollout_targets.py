"""Follows the targets of one rollout: each is judged once, and again whenever its records change."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterable
from itertools import islice

from argosy_core.rules.deploy.census import Census, Target

from .fetches import FETCHES_MAX, Fetches

#: Targets that are judged in one turn.
TURN_TARGETS = 1_000


class RolloutTargets:
    """The census of a rollout, and the targets that wait for the new image."""

    def __init__(self, goal: str, names: Iterable[str], fetches: Fetches | None) -> None:
        """``names`` may be read over several turns.  ``fetches``: None if no image is needed."""
        self.census = Census(goal)
        self.fetches = fetches
        self._unread = iter(names)
        self._stale: dict[str, None] = {}
        self._unfetched = OrderedDict[str, None]()

    def touch(self, name: str) -> None:
        """A record of a target has changed."""
        self._stale[name] = None

    def refresh(self, judge: Callable[[str], Target | None], now: float, most: int) -> int:
        """Judge at most so many targets, and return their number.  If it is less, the census is up to date."""
        names = list(islice(self._unread, most))
        while self._stale and len(names) < most:
            names.append(self._stale.popitem()[0])
        for name in names:
            self.census.note(name, judge(name), now)
            if self.fetches is not None:
                self._unfetched[name] = None
        return len(names)

    def images(self, outcome: Callable[[str], str | None]) -> dict[str, str | None]:
        """``images`` of :func:`rollout.step`, for the next targets that lack theirs; ``outcome`` asks a machine."""
        lacking: dict[str, str | None] = {}
        for name in list(islice(self._unfetched, TURN_TARGETS)):
            if (why := outcome(name)) == "":
                del self._unfetched[name]
            else:
                lacking[name] = why
                if len(lacking) == FETCHES_MAX:
                    break
        return lacking or dict.fromkeys(islice(self._unfetched, 1))
