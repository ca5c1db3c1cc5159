"""Finds the main process of a forking service, by its PID file or by guessing."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from argosy_core.rules.service import Service
from argosy_core.rules.service_types import Action, Sub
from argosy_core.rules.workloads import MainFound
from kernel.turns import Turns

from .status import Status
from .workload import Workload

#: Seconds between two searches for the main process of a forking service.
FIND_MAIN_S = 0.1
#: How often the search is repeated while there are several processes and none is known to be the main one.
GUESSES_MAX = 5


class MainProcessSearch:
    """Repeats the search while the service is starting; ``service`` returns the current one."""

    def __init__(self, turns: Turns, workload: Workload, status: Status, service: Callable[[], Service | None]) -> None:
        self._turns = turns
        self._workload = workload
        self._status = status
        self._service = service
        self._guesses = 0

    def begin(self) -> None:
        """Begin a search; ``MainFound`` follows."""
        self._guesses = 0
        self._search()

    def _search(self) -> None:
        service = self._service()
        if service is not None and service.sub is Sub.START:
            self._workload.handle.find_main(service.spec.pid_file, service.spec.guess_main_pid)

    def on_result(self, service: Service, event: MainFound) -> list[Action]:
        """Pass the result to the service and return its actions, or search again."""
        if service.sub is not Sub.START:
            return []
        if event.found:
            return service.main_found(known=True, running=True)
        if service.spec.pid_file and not self._workload.empty:
            self._status.problem = event.error  # the file may still appear before the start times out
        elif event.running and self._guesses < GUESSES_MAX:
            self._guesses += 1  # processes that it forked to become a daemon may still be exiting
        else:
            self._workload.note(replace(self._workload.notes, unknown_main=event.running))
            return service.main_found(known=False, running=event.running)
        self._turns.after(FIND_MAIN_S, self._search)
        return []
