"""An index of applications by words in their stored releases, with which most releases need not be parsed."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable

from actors.pace import Pace
from argosy_core.rules.apps.records import APPS, RELEASES
from argosy_core.rules.records import name_in
from argosy_core.rules.scheduling.edges import Edges

from ...fleet_mirror import FleetMirror


class ReleaseIndex(ABC):
    """Subclasses are for :meth:`FleetMirror.index`.  A change only marks its application."""

    def __init__(self, fleet: FleetMirror) -> None:
        self.fleet = fleet
        self.reset()

    @abstractmethod
    def stored(self, application: str) -> bytes:
        """Return the text of an application that is searched."""

    @abstractmethod
    def words_in(self, stored: bytes) -> set[str]:
        """Return the words under which such a text is found."""

    def reset(self) -> None:
        """Forget everything."""
        self._words = Edges()
        self._changed = {name_in(APPS, key) for key in self.fleet.items(APPS)}

    def changed(self, prefix: bytes, key: bytes) -> None:
        """Note the change of a record."""
        if prefix in (APPS, RELEASES):
            self._changed.add(name_in(prefix, key).partition("/")[0])

    async def refresh(self, pace: Pace) -> None:
        """Search the applications that have changed."""
        while self._changed:
            application = self._changed.pop()
            stored = self.stored(application)
            self._words.replace(application, self.words_in(stored))
            await pace.count(1 + len(stored) // 1024)

    async def of(self, words: Iterable[str], pace: Pace) -> set[str]:
        """Return the applications that have any of these words."""
        await self.refresh(pace)
        return {application for word in words for application in self._words.sources(word)}

    def has_neighbours(self, application: str) -> bool:
        """Return whether another application had one of this one's words at the last refresh."""
        return any(len(self._words.sources(word)) > 1 for word in self._words.targets(application))
