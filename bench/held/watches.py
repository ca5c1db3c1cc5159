"""The watches of generated agents, and an actor that opens them at the voter and takes their events."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from functools import partial

import msgspec

from actors.agent.messages import (
    STREAM_ADDED_MAX,
    STREAM_WAIT_S,
    AgentStatus,
    AgentStream,
    KeyRange,
    StreamAnswer,
    WantedWatch,
)
from argosy_core.rules.cluster.geography import GEOGRAPHY
from argosy_core.rules.cluster.stalls import STALLS
from argosy_core.rules.ingress import records as ingress
from argosy_core.rules.ingress.certificates.records import ACCOUNT, CERTIFICATES
from argosy_core.rules.ingress.floating import FLOATING
from argosy_core.rules.ingress.front import FRONT
from argosy_core.rules.ingress.pauses import PAUSES
from argosy_core.rules.network.records import CONFIG, MEMBERS, SUBNETS
from argosy_core.rules.network.services import ALIASES, SERVICES
from argosy_core.rules.records import ALIVE, ENDPOINTS, LOCKS, MACHINES, PLACES, key_of, names_in
from argosy_core.rules.steering.records import STEERING
from argosy_core.store.store import Store, prefix_end
from kernel.actor import Actor, Ref
from transport.router import FromAgent

from ..fleets.hollow_apps import BACKEND, FRONTEND
from .machines import Machine

_REBOOT_LOCK = b"/coreos.com/updateengine/rebootlock/"
#: Seconds between two requests for the voter's status, which keep a stream open.
_STATUS_S = 20.0
#: Seconds that an answer may take, which is longer than the voter lets a request wait.
_ANSWER_S = 2 * STREAM_WAIT_S


def ranges_of(machine: Machine, store: Store) -> list[KeyRange]:
    """Return what an agent watches. ``tests/bench/test_held.py`` compares that with simulated agents."""
    places = key_of(PLACES, machine.id, "")
    prefixes = [places, key_of(MACHINES, machine.id), LOCKS, _REBOOT_LOCK, CONFIG, GEOGRAPHY, SUBNETS]
    keys = []
    if machine.is_ingress:
        prefixes += [key_of(ALIVE, machine.id), ENDPOINTS, GEOGRAPHY, STALLS]
        prefixes += [ACCOUNT, CERTIFICATES, PAUSES, ingress.ROUTES, STEERING]
        keys += [ingress.CONFIG, FLOATING, FRONT, key_of(PLACES, machine.id, ingress.UNIT)]
    units = [names_in(PLACES, key)[1] for key, _ in store.range(places, prefix_end(places))]
    for application in sorted({unit.rpartition("-")[0] for unit in units if unit != ingress.UNIT}):
        prefixes += [key_of(kind, f"{application}.default", "") for kind in (MEMBERS, ALIASES)]
        for service in (BACKEND, FRONTEND):
            prefixes.append(key_of(ENDPOINTS, f"{service}.{application}", ""))
            keys.append(key_of(SERVICES, f"{service}.{application}"))
    return [*((prefix, prefix_end(prefix)) for prefix in prefixes), *((key, None) for key in keys)]


class Watchers(Actor):
    """Keeps a stream open for each of some agents. The watches stay as they are when containers move."""

    def __init__(self, machines: Iterable[Machine], server: Ref, store: Store) -> None:
        super().__init__()
        #: Whether the voter has accepted or refused every watch.
        self.is_open = False
        #: The watches that the voter has refused or ended, by its reason.
        self.ended = Counter[str]()
        self._machines = machines
        self._server = server
        self._store = store

    def on_start(self) -> None:
        """Open the streams, one after another."""
        self.start_task(self._open_all())

    async def _open_all(self) -> None:
        for machine in self._machines:
            waiting = dict(enumerate(ranges_of(machine, self._store)))
            request = AgentStream(0, 1, 0, takes_encoded=True)
            while waiting:
                start = self._store.revision + 1
                added = [WantedWatch(watch, *waiting[watch], start) for watch in list(waiting)[:STREAM_ADDED_MAX]]
                answer = await self._ask(machine, msgspec.structs.replace(request, added=added))
                for watch in [*answer.accepted, *(watch for watch, _, _ in answer.ended)]:
                    waiting.pop(watch, None)
                request = _next_request(request, answer)
            self.start_task(self._follow(machine, request))
            self.every(_STATUS_S, partial(self._ask_for_status, machine))
        self.is_open = True

    async def _follow(self, machine: Machine, request: AgentStream) -> None:
        while (answer := await self._ask(machine, request)).stream:
            request = _next_request(request, answer)
        self.ended["the voter has ended a stream"] += 1

    async def _ask(self, machine: Machine, request: AgentStream) -> StreamAnswer:
        """The request is encoded and decoded, so that the voter's objects are its own, as they are behind a link."""
        fields = msgspec.msgpack.decode(msgspec.msgpack.encode(request))
        answer = StreamAnswer(*await self.ask(self._server, FromAgent(machine.id, fields), _ANSWER_S))
        self.ended.update(text for _, _, text in answer.ended)
        return answer

    def _ask_for_status(self, machine: Machine) -> None:
        self.ask_then(self._server, FromAgent(machine.id, AgentStatus()), _STATUS_S, lambda *_: None)


def _next_request(request: AgentStream, answer: StreamAnswer) -> AgentStream:
    return AgentStream(answer.stream, request.request + 1, request.request, takes_encoded=True)
