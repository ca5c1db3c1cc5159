"""Holds back the links of hosts before 0.12.0 until they have told their version, which their hello does not.

The frames of such a link wait meanwhile.  A refused host is as if it were cut off, so neither side changes the other.

The running process is asked, because every stored record is out of date after all hosts were upgraded at once.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Protocol

from kernel.util.host_port import host_of

from .codec import decode, encode, pack, unpack
from .frames import frame
from .handshake import Hello
from .router import ASK, REPLY, ClientIdentity
from .stream import Stream

#: Bytes that may wait on one link; further frames are dropped.
_WAITING_BYTES_MAX = 1024 * 1024
#: Seconds after which the question is repeated, and after which a host that has no link any more is forgotten.
_AGAIN_S = 0.25
_FORGET_S = 30.0
#: The number of the question.  The router's own are positive.
_NUMBER = -1


class _Link(Protocol):
    """A connection whose peer has said its hello."""

    client: ClientIdentity
    stream: Stream | None

    def admit(self, frames: list[bytes]) -> None:
        """Complete the handshake, and deliver these frames."""

    def close(self) -> None:
        """Abort the connection."""


@dataclass(frozen=True, slots=True)
class VersionCheck:
    """How a host is asked for its version, and what follows from that."""

    #: It goes to the control actor, whose answer has the key ``version``.
    question: object
    #: Asks a machine that does not know this one, on a connection of its own.  None stands for no answer.
    ask_aside: Callable[[str], Awaitable[object]]
    #: Returns the refusal for an answer, or an empty string.
    judge: Callable[[object], str]
    #: Gets the present refusals, by the hosts' addresses and ids.
    report: Callable[[dict[str, str]], None]


@dataclass(slots=True)
class _Host:
    """One run of an older host."""

    incarnation: str
    place: str
    refusal: str | None = None  # None until it has answered
    is_unaware: bool = False  # it has refused the question on a link
    links: dict[_Link, list[bytes]] = field(default_factory=dict)  # those that are held back, with their frames
    task: asyncio.Task[None] | None = None

    def close(self) -> None:
        if self.task is not None:
            self.task.cancel()
        for link in list(self.links):
            link.close()


class OlderPeers:
    """The older hosts that this one has met."""

    def __init__(self, check: VersionCheck) -> None:
        self._check = check
        self._hosts: dict[str, _Host] = {}

    def holds(self, link: _Link, hello: Hello) -> bool:
        """Return whether the link of a host must wait for :meth:`_Link.admit`, which a refused one does in vain."""
        host = self._hosts.get(hello.machine)
        if host is not None and host.incarnation != hello.incarnation:
            self._forget(hello.machine)
            host = None
        if hello.tells_version:
            return False
        if host is None:
            place = f"{host_of(link.client.address)} (machine {hello.machine})"
            host = self._hosts[hello.machine] = _Host(hello.incarnation, place)
            host.task = asyncio.create_task(self._examine(hello.machine, host))
        if host.refusal == "":
            return False
        host.links[link] = []
        return True

    def overhear(self, link: _Link, hello: Hello, payload: bytes) -> None:
        """Take a frame of a link that is held back."""
        host = self._hosts.get(hello.machine)
        if host is None or host.refusal is not None or link not in host.links:
            return
        parts = decode(payload)
        if type(parts) is list and len(parts) == 4 and parts[:2] == [REPLY, _NUMBER]:
            if parts[2]:
                self._decide(host, unpack(parts[3]))
            else:
                host.is_unaware = True
        elif sum(map(len, host.links[link])) + len(payload) <= _WAITING_BYTES_MAX:
            host.links[link].append(payload)

    def lost(self, link: _Link, hello: Hello) -> None:
        """Drop the frames of a link that has ended while it was held back."""
        if (host := self._hosts.get(hello.machine)) is not None:
            host.links.pop(link, None)

    def close(self) -> None:
        """Close the links that are held back."""
        while self._hosts:
            self._hosts.popitem()[1].close()

    async def _examine(self, machine: str, host: _Host) -> None:
        """Ask until the host answers.  Remember a refusal for as long as it keeps coming back."""
        question = frame(encode([ASK, "control", pack(self._check.question), _NUMBER, 5000]))
        idle_s = 0.0
        while host.refusal != "" and idle_s < _FORGET_S:
            if host.refusal is None and host.links:
                _write(next(reversed(host.links)), question)
                answer = await self._check.ask_aside(machine) if host.is_unaware else None
                if answer is not None and host.refusal is None:
                    self._decide(host, answer)
            await asyncio.sleep(_AGAIN_S)
            idle_s = 0.0 if host.links else idle_s + _AGAIN_S
        if host.refusal != "":
            self._forget(machine)

    def _decide(self, host: _Host, answer: object) -> None:
        host.refusal = self._check.judge(answer)
        if host.refusal:
            # Those versions have no message for a refusal, but they log the beginning of a frame that they do not know.
            for link in host.links:
                _write(link, frame(encode([host.refusal])))
            self._report()
            return
        links, host.links = host.links, {}
        for link, waiting in links.items():
            link.admit(waiting)

    def _forget(self, machine: str) -> None:
        host = self._hosts.pop(machine)
        host.close()
        if host.refusal:
            self._report()

    def _report(self) -> None:
        self._check.report({host.place: host.refusal for host in self._hosts.values() if host.refusal})


def _write(link: _Link, data: bytes) -> None:
    if link.stream is not None and not link.stream.is_closed:
        link.stream.write(data)
