"""Finds the ports on which a container listens, for its readiness and for that of its successor."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from argosy_core.rules.container import start_checks as rules
from argosy_core.rules.container.start_checks import Expected
from argosy_core.rules.endpoints import Place
from argosy_core.rules.records.units import Served
from argosy_core.rules.unitfile.spec import UnitSpec

from .context import UnitContext

#: The looks in a row at which a program must be idle after it has opened its port, and the seconds between them.
_IDLE_LOOKS = 3
_SETTLING_LOOK_S = 0.06


class PortWatch:
    """Keeps the open ports of the current run in its notes, and calls ``on_change`` when they change.

    ``served`` returns what visitors got from the run's predecessor, while the placement says so.
    """

    def __init__(
        self, context: UnitContext, served: Callable[[], Served | None], on_change: Callable[[], None]
    ) -> None:
        #: The program listens, but is still busy with its start.
        self.is_settling = False
        #: Its predecessor had ports, and it has only a Unix socket that other services can reach.
        self.has_moved_to_socket = False
        self._context = context
        self._workload = context.workload
        self._served = served
        self._on_change = on_change
        # It grows when a watch begins and ends. The results of an earlier round are ignored.
        self._round = 0

    def begin(self, spec: UnitSpec, settling_s: float = 0.0) -> None:
        """Watch a container that has just started, or was found running. See ``settling_limit`` for the seconds."""
        self.cancel()
        if rules.has_own_ports(spec):
            self._context.turns.start_task(self._watch(spec, settling_s, self._round))

    def cancel(self) -> None:
        """Look no more."""
        self._round += 1
        self.has_moved_to_socket = False
        self.is_settling = False

    @property
    def open(self) -> tuple[int, ...]:
        """The ports that accepted connections at the last look."""
        return self._workload.notes.open_ports or ()

    def expected(self, spec: UnitSpec) -> Expected:
        """Return the ports at which the current run is expected."""
        here = self._context.here
        place = Place(here.id, here.host, 0, self._workload.notes.ports, exposed=self._workload.exposed)
        return rules.expected_ports(spec, place, self._served())

    async def _watch(self, spec: UnitSpec, settling_s: float, round_: int) -> None:
        turns = self._context.turns
        began = self._workload.notes.began
        while True:
            expected = self.expected(spec)
            listed: tuple[int, ...] | None = await turns.outcome(
                lambda done: self._workload.handle.find_ports(lambda ports: done(ports, None))
            )
            found = rules.still_open(self.open, listed, expected)
            for port in sorted(expected.all - found):
                if round_ == self._round and await self._accepts(port):
                    found.add(port)
            if round_ != self._round:
                return
            if found and settling_s and self._served() is not None:
                has_waited = await self._settle(settling_s, round_)
                settling_s = 0.0
                if has_waited:
                    continue
            if round_ != self._round:
                return
            if expected.former and not found and (folders := rules.socket_folders(spec)):
                await self._look_for_socket(folders, round_)
            if round_ != self._round:
                return
            if listed is not None or expected.all:
                self._note(rules.noteworthy(found, expected))
            if listed is None and expected.all <= found:
                return
            age_s = self._context.ports.clock.wall() - began
            await turns.sleep(rules.port_pause(expected, self._served(), found, age_s))
            if round_ != self._round:
                return

    async def _look_for_socket(self, folders: list[str], round_: int) -> None:
        handle = self._workload.handle
        paths = await self._context.turns.outcome(lambda done: handle.find_socket_paths(lambda own: done(own, None)))
        if round_ == self._round:
            self.has_moved_to_socket = rules.has_socket_in(folders, paths or ())

    async def _settle(self, limit_s: float, round_: int) -> bool:
        """Wait until the program is idle at some looks in a row. Return False if that cannot be seen."""
        turns = self._context.turns
        until = turns.now() + limit_s
        idle_looks = 0
        while round_ == self._round and idle_looks < _IDLE_LOOKS and turns.now() < until:
            is_busy = await turns.outcome(lambda done: self._workload.handle.check_busy(lambda busy: done(busy, None)))
            if is_busy is None:
                break
            if round_ == self._round:
                self.is_settling = True
                self._note(self.open)
            idle_looks = 0 if is_busy else idle_looks + 1
            await turns.sleep(_SETTLING_LOOK_S)
        has_waited = self.is_settling and round_ == self._round
        if has_waited:
            self.is_settling = False
        return has_waited

    async def _accepts(self, port: int) -> bool:
        handle = self._workload.handle
        return bool(
            await self._context.turns.outcome(lambda done: handle.check_ports([port], lambda ok: done(ok, None)))
        )

    def _note(self, ports: tuple[int, ...]) -> None:
        if ports != self._workload.notes.open_ports:
            self._workload.note(replace(self._workload.notes, open_ports=ports))
            self._on_change()
