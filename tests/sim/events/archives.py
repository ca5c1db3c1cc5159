"""Gives the voters of a simulated cluster real archives of events."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from actors.operator.command import Command
from actors.replica.messages import Propose
from argosy.control.access import FromUser
from argosy.drivers.storage.event_archive import SqliteArchive
from argosy_core.rules.events.port import ArchiveError, Stretch
from argosy_core.store import commands
from kernel.sim import Faults, SimMachine, World

from ..fleet import Fleet
from ..stage import Stage


class SimArchive(SqliteArchive):
    """Works in the machine's time instead of on a thread."""

    def __init__(self, path: Path, machine: SimMachine) -> None:
        super().__init__(path, machine.name)
        self.is_full = False
        self.writes = 0
        self._machine = machine

    def call(self, work: Callable[[], Any], done: Callable[[Any, BaseException | None], None]) -> None:
        def run() -> None:
            try:
                result = work()
            except ArchiveError as error:
                done(None, error)
            else:
                done(result, None)

        self._machine.later(0.001, run)

    def add(self, stretch: Stretch) -> None:
        if self.is_full:
            raise ArchiveError("database or disk is full")
        self.writes += 1
        super().add(stretch)


class Recorded(Stage):
    """A stage whose voters record events."""

    archives: dict[str, SimArchive]

    def ask(self, machine: str, message: Any, actor: str = "control") -> Any:
        future = getattr(self.machine(machine).host, actor).ask(message, block=False)
        assert self.world.run_until(lambda: future.done, 30)
        if future.error is not None:
            raise future.error
        return future.value

    def root(self, verb: str, machine: str = "m1", /, **args: Any) -> Any:
        """An administrator's command."""
        return self.ask(machine, FromUser("root", Command(verb, args)))

    def events(self, machine: str = "m1", /, **args: Any) -> dict[str, Any]:
        return dict(self.root("events", machine, **{"lines": 1000, **args}))

    def compact(self, machine: str = "m1") -> None:
        """Drop all history of the store."""
        revision = self.machine(machine).host.raft.view.store.revision
        self.ask(machine, Propose(commands.compact(revision, inclusive=True)), "raft")


@contextmanager
def recorded(folder: Path, size: int = 3, engines: bool = False) -> Iterator[Recorded]:
    archives: dict[str, SimArchive] = {}
    ports_of = Fleet._ports

    def with_archive(fleet: Fleet, machine: SimMachine) -> Any:
        ports, *rest = ports_of(fleet, machine)
        if machine.name in archives:
            archives[machine.name].close()
        archives[machine.name] = SimArchive(folder / machine.name / "events.db", machine)
        return replace(ports, events=archives[machine.name]), *rest

    with World(1, Faults()) as world, pytest.MonkeyPatch.context() as patch:
        patch.setattr(Fleet, "_ports", with_archive)
        stage = Recorded(world, 1, size, before=lambda fleet: setattr(fleet, "has_engines", engines))
        stage.archives = archives
        stage.fleet.do("cluster.status")
        try:
            yield stage
        finally:
            for archive in archives.values():
                archive.close()
