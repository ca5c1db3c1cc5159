"""Hollow machines with a resolver and a proxy that do nothing, but note what reaches them.

Its arguments are those of :mod:`bench.fleets.hollow_child`; a line on standard input makes each machine look up one
service.
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from actors.ports import Ports
from argosy_core.rules.ingress.proxy import Applied, Done, Statistics, Wanted
from argosy_core.rules.network.names_table import Change
from argosy_core.rules.records import endpoints_prefix
from tests.sim.ports.names import SimNames

from ..fleets import hollow_child

#: The service that gets a second instance, the machines that use it, and those that have the label for an ingress.
CHANGING, USERS, INGRESSES, LABEL = "changing", range(10), range(10, 13), "edge"
#: What a machine notes: it follows its service; routes to the first instance; has heard of the second; uses it.
FOLLOWS, ROUTES, HEARD, APPLIED = "follows", "routes", "heard", "applied"
#: The file with the number of other services.
SERVICES_FILE = "services"
#: Seconds between the lookups of two machines.
_LOOKUP_S = 0.02

Note = Callable[[str], None]


def notes_of(folder: Path) -> Path:
    """The file of notes, each a line with a machine's number."""
    return folder / "notes"


class _Names(SimNames):
    def __init__(self, note: Note) -> None:
        super().__init__()
        self._note = note

    def update(self, change: Change) -> None:
        super().update(change)
        for name, service in change.services.items():
            if service is not None:
                self._note(APPLIED if name == CHANGING and len(service.instances) > 1 else FOLLOWS)


class _Proxy:
    directory = "/nonexistent"

    def __init__(self, note: Note) -> None:
        self._note = note
        self._servers = 0

    def is_set_up(self) -> bool:
        return False

    def prepare(self, wanted: Wanted | None, done: Done) -> None:
        done(None, None)

    def apply(self, wanted: Wanted, done: Done) -> None:
        count = sum(map(len, wanted.servers.values()))
        if count != self._servers:
            self._servers = count
            self._note(APPLIED if count > 1 else ROUTES)
        done(Applied(is_running=True), None)

    def statistics(self, routes: tuple[str, ...], done: Done) -> None:
        done(Statistics({}, 0, 0), None)

    def remove(self) -> None:
        """It has no files."""


class _TappedNet:
    """The machine's links, with a look at every message that arrives."""

    def __init__(self, net: Any, note: Note) -> None:
        self._net, self._note = net, note

    def __getattr__(self, name: str) -> Any:
        return getattr(self._net, name)

    def listen(self, on_frame: Callable[[str, bytes], None]) -> None:
        prefix, unit = endpoints_prefix(CHANGING), f"{CHANGING}@2".encode()

        def tapped(sender: str, payload: bytes) -> None:
            if prefix in payload and unit in payload:
                self._note(HEARD)
            on_frame(sender, payload)

        self._net.listen(tapped)


class _Machines(hollow_child.Machines):
    def __init__(self, folder: Path, journal: str) -> None:
        super().__init__(folder, journal)
        self._folder = folder
        self._names: dict[int, _Names] = {}

    def equip(self, number: int, ports: Ports) -> tuple[Ports, dict[str, str]]:
        note = partial(self._note, number)
        names = self._names[number] = _Names(note)
        equipped = replace(ports, net=_TappedNet(ports.net, note), names=names, proxy=_Proxy(note), meter=None)
        return equipped, {LABEL: "yes"} if number in INGRESSES else {}

    def _note(self, number: int, what: str) -> None:
        with notes_of(self._folder).open("a") as file:
            file.write(f"{what} {number}\n")

    def read_orders(self) -> None:
        os.read(0, 1)
        services = int((self._folder / SERVICES_FILE).read_text())
        for position, (number, names) in enumerate(self._names.items()):
            name = CHANGING if number in USERS else f"s{1 + number % services}"
            asyncio.get_running_loop().call_later(position * _LOOKUP_S, names.look_up, f"{name}.internal")


if __name__ == "__main__":
    raise SystemExit(hollow_child.main(*sys.argv[1:], kind=_Machines))
