"""Simulated senders of notifications, and the servers that they reach."""

from __future__ import annotations

import dataclasses
from collections import defaultdict
from collections.abc import Callable
from typing import Any

from argosy_core.rules.notify.port import Message, Outcome
from argosy_core.rules.notify.services import service_of
from kernel.sim import SimMachine

from ..fleet import Fleet


@dataclasses.dataclass
class Server:
    """Has a message at once, unless it fails, and answers after ``delay_s``."""

    outcome: Outcome = dataclasses.field(default_factory=Outcome)
    delay_s: float = 0.1
    attempts: list[float] = dataclasses.field(default_factory=list)
    messages: list[Message] = dataclasses.field(default_factory=list)
    #: When each message, or each call of a heartbeat, has arrived.
    arrivals: list[float] = dataclasses.field(default_factory=list)

    @property
    def titles(self) -> list[str]:
        return [message.title for message in self.messages]


class SimSender:
    def __init__(self, fleet: Fleet, machine: SimMachine, servers: dict[str, Server]) -> None:
        self._world, self._machine, self._servers = fleet.world, machine, servers

    def send(self, url: str, message: Message | None, done: Callable[[Outcome, None], None]) -> None:
        checked = Outcome(service=service_of(url).name or url.partition(":")[0], chars_max=200)
        server = self._servers[url] if message is not None else Server(checked)
        self._reach(server, message, done)

    def ping(self, url: str, done: Callable[[Outcome, None], None]) -> None:
        self._reach(self._servers[url], None, done)

    def _reach(self, server: Server, message: Message | None, done: Callable[[Outcome, None], None]) -> None:
        world = self._world
        machine = self._machine
        life = machine.life
        server.attempts.append(world.now)
        if not (outcome := server.outcome).error:
            server.arrivals.append(world.now)
            if message is not None:
                server.messages.append(message)
        world.call_later(server.delay_s, lambda: machine.alive and machine.life == life and done(outcome, None))


def add_senders(fleet: Fleet) -> dict[str, Server]:
    """Give each machine a sender from its next start on; returns the servers by URL."""
    servers, ports_of = defaultdict(Server), fleet._ports

    def with_sender(machine: SimMachine) -> Any:
        ports, *rest = ports_of(machine)
        return dataclasses.replace(ports, sender=SimSender(fleet, machine, servers)), *rest

    fleet._ports = with_sender
    return servers
