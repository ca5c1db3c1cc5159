"""The processes of a hollow fleet that runs Compose applications.

The actors for the private network, names and routes are the real ones.  The engine, the kernel, the resolver and
HAProxy are simulated.  The arguments are those of :mod:`bench.fleets.hollow_child`.  The word ``survey`` on standard
input makes a process of machines write down what its proxies and resolvers know.
"""

from __future__ import annotations

import os
import sys
from dataclasses import replace
from functools import lru_cache
from pathlib import Path
from typing import Any

import msgspec

from actors.agent import agent, followers
from actors.agent.messages import unpacked
from actors.ports import Ports
from argosy.host import host_actors
from argosy_core.rules.ingress import records
from argosy_core.rules.network.attachments import Attachment
from argosy_core.store.store import Item
from tests.sim.ports.network import SimBridge
from tests.sim.ports.processes import SimProcesses

from . import hollow_child
from .hollow_apps import EDGE, FIRST_INGRESS
from .hollow_ports import HollowContainers, HollowNames, HollowNetwork, HollowProcesses, HollowProxy
from .pacing import PacedMachine, PacedNames, Pacer
from .roster import Roster

#: The environment variable with the number of ingresses.
INGRESSES_VARIABLE = "BENCH_INGRESSES"
#: The order to write a :class:`Survey`.
SURVEY = b"survey"
#: The file with the :class:`Roster` against which a survey checks.
ROSTER_FILE = "roster"
#: The number from which the voters' simulated addresses are derived; those of the machines are lower.
_FIRST_VOTER = 60_000
#: The number of recent records that the machines of a process share.
_SHARED_MAX = 65_536
#: The machines that take their placements together.  Each gets few, because a service is spread over many machines.
_PLACEMENTS_AT_ONCE = 25


class Survey(msgspec.Struct):
    """What the machines of one process know."""

    containers: list[Attachment]
    #: whether all their names and routes match the roster
    is_current: bool


def survey_file(journal: Path) -> Path:
    """Where the process with this journal writes its survey."""
    return journal.with_suffix(".survey")


@lru_cache(_SHARED_MAX)
def _shared(key: bytes, *fields: Any) -> tuple[bytes, Item | None]:
    return unpacked([key, list(fields) or None])


def _unpacked_once(change: list[Any]) -> tuple[bytes, Item | None]:
    """Let the machines of a process share the records that they all receive; their copies would not fit in memory."""
    key, fields = change
    return _shared(key, *(fields or ()))


class _Machines(hollow_child.Machines):
    def __init__(self, folder: Path, journal: str) -> None:
        super().__init__(folder, journal)
        self._books.everywhere.add(records.UNIT)
        PacedMachine.pacer.per_iteration = _PLACEMENTS_AT_ONCE
        PacedNames.pacer = Pacer(self._loop, self._dispatcher)
        host_actors.ServiceNames = PacedNames  # type: ignore[attr-defined]  # boot_agent has no other way in
        for module in (agent, followers):
            module.unpacked = _unpacked_once  # type: ignore[attr-defined]
        self._survey_file = survey_file(Path(journal))
        self._ingresses = range(FIRST_INGRESS, FIRST_INGRESS + int(os.environ[INGRESSES_VARIABLE]))
        self._parts: dict[int, tuple[HollowNames, HollowProxy, SimBridge]] = {}

    def equip(self, number: int, ports: Ports) -> tuple[Ports, dict[str, str]]:
        assert isinstance(ports.processes, SimProcesses)
        place = ports.processes.machine, ports.processes.workloads
        names = HollowNames()
        haproxy = HollowProxy()
        bridge = SimBridge()
        self._parts[number] = (names, haproxy, bridge)
        ports = replace(ports, processes=HollowProcesses(*place), containers=HollowContainers(*place, names))
        ports = replace(ports, network=HollowNetwork(number), bridge=bridge, names=names, proxy=haproxy)
        return ports, {EDGE: "yes"} if number in self._ingresses else {}

    @staticmethod
    def equip_voter(name: str, ports: Ports) -> Ports:
        """A voter is in the private network, and runs no containers."""
        network = HollowNetwork(_FIRST_VOTER + int(name.removeprefix("m")))
        return replace(ports, network=network, names=HollowNames(), proxy=HollowProxy(), images=None)

    def obey(self, order: bytes) -> None:
        if order == SURVEY:
            PacedNames.pacer.add(self._write_survey)  # after the updates of names that are waiting
        else:
            super().obey(order)
            del self._parts[int(order)]

    def _write_survey(self) -> None:
        roster = msgspec.json.decode(self._survey_file.with_name(ROSTER_FILE).read_bytes(), type=Roster)
        parts = self._parts
        has_routes = all(proxy.is_current(roster) for n, (_, proxy, _) in parts.items() if n in self._ingresses)
        is_current = has_routes and all(names.is_current(roster) for names, _, _ in parts.values())
        survey = Survey([one for _, _, bridge in parts.values() for one in bridge.saved.containers], is_current)
        draft = self._survey_file.with_suffix(".draft")
        draft.write_bytes(msgspec.json.encode(survey))
        draft.replace(self._survey_file)


if __name__ == "__main__":
    raise SystemExit(hollow_child.main(*sys.argv[1:], kind=_Machines))
