"""Visitors who ask for a page each second, and perhaps for a file that needs no database."""

from __future__ import annotations

from dataclasses import dataclass

from ..operations import visitors
from ..operations.visitors import Request, Result

_FILE_S = 10.0


@dataclass(eq=False)
class FileRequest(Request):
    """A request that ``web`` answers by itself."""


class Visitors(visitors.Visitors):
    @property
    def pages(self) -> list[Request]:
        """The requests for pages that have ended."""
        return [request for request in self.requests if request.result is not Result.OPEN]

    def ask_for_files(self) -> None:
        request = FileRequest(self._world.now, proxy=self._entrance)
        self._entrance.open.append(request)
        self._open.append(request)
        if not self._is_stepping:
            self._step()
        self._world.call_later(_FILE_S, self.ask_for_files)

    def _answer(self, request: Request) -> None:
        web = request.way[0]
        if web.is_alive and not web.is_up:
            self._respond(request, Result.FAILED, "web answers with 503")
        elif web.is_alive and isinstance(request, FileRequest):
            self._respond(request, Result.ANSWERED)
        else:
            super()._answer(request)
