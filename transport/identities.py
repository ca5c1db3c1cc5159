"""Finds out which host answers at an address, and keeps links right when identities and addresses part ways.

A machine's identity is its certificate.  It keeps that when its address changes, and a copy of its disk has it too.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from contextlib import closing, suppress
from typing import NamedTuple

from kernel.util.host_port import host_of, split_host_port

from .codec import FrameError
from .frames import FrameReader, frame
from .handshake import AGENT, GUEST, HANDSHAKE_S_MAX, HELLO_BYTES_MAX, MACHINE, Handshake, Hello
from .peer_tls import PeerTls
from .tcp import CONTROL, TcpNet, _Link
from .tls import identity_of


async def identify(address: str, tls: ssl.SSLContext, cluster: str, own: Hello) -> Hello | None:
    """The hello of the host at an address; None unless its certificate proves that it belongs to the cluster."""
    try:
        async with asyncio.timeout(HANDSHAKE_S_MAX):
            reader, writer = await asyncio.open_connection(*split_host_port(address), ssl=tls)
            with closing(writer):
                writer.write(frame(own.encode()))
                frames = FrameReader(first_bytes_max=HELLO_BYTES_MAX)
                while data := await reader.read(HELLO_BYTES_MAX):
                    for payload in frames.feed(data):
                        identity = identity_of(writer.get_extra_info("peercert"))
                        hello = Handshake(cluster, identity, may_guest=False).receive(payload)
                        return hello if identity is not None and hello.role in (MACHINE, AGENT) else None
    except OSError, FrameError, ValueError:  # timeouts and errors of TLS are among the first
        pass
    return None


async def cluster_at(address: str, machine: str, tls: ssl.SSLContext | None, own: Hello) -> str:
    """Return the id of a machine's cluster, or an empty string if that machine does not answer at the address.

    A machine of another cluster gets the hello ``own``, which it refuses, and so notices a stranger.
    """
    with suppress(OSError, FrameError, ValueError):
        reader, writer = await asyncio.open_connection(*split_host_port(address), ssl=tls)
        with closing(writer):
            frames = FrameReader(first_bytes_max=HELLO_BYTES_MAX)
            while data := await reader.read(HELLO_BYTES_MAX):
                for payload in frames.feed(data):
                    identity = identity_of(writer.get_extra_info("peercert")) if tls is not None else None
                    hello = Handshake(None, identity, may_guest=False).receive(payload)
                    if (hello.machine, hello.role) != (machine, MACHINE) or (tls is not None and identity is None):
                        return ""
                    answer = Hello("", "", "", GUEST, 0) if hello.cluster == own.cluster else own
                    writer.write(frame(answer.encode()))
                    return hello.cluster
    return ""


class _Move(NamedTuple):
    listed: str
    found: str


class HostNet(TcpNet):
    """The net of a host, whose peers may move or be cloned."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        own: Hello,
        draw: Callable[[int], int],
        tls: tuple[ssl.SSLContext | None, ssl.SSLContext | None],
        peer_tls: PeerTls | None = None,
    ) -> None:
        """``own``: who this host is.  ``tls``: the contexts for listening and for dialing."""
        super().__init__(loop, own.cluster, own.machine, own.incarnation, draw, *tls, own.role, peer_tls)
        #: gets the IP address of each other host that connects with this one's identity
        self.on_twin: Callable[[str], None] = lambda address: None
        #: gets the name in the certificate of each peer whose link ends before the handshake is complete, and its
        #: hello if that names another cluster
        self.on_stranger: Callable[[str, Hello | None], None] = lambda name, hello: None
        self._listed: dict[str, str] = {}
        self._moves: dict[str, _Move] = {}
        self._displaced: dict[_Link, _Link] = {}  # by the link that took its place: that of another incarnation

    def set_peers(self, addresses: dict[str, str]) -> None:
        """Keep links to exactly these machines.  A redirection ends when the machine is listed with another address."""
        self._listed = dict(addresses)
        self._moves = {name: move for name, move in self._moves.items() if addresses.get(name) == move.listed}
        super().set_peers(addresses | {name: move.found for name, move in self._moves.items()})

    def redirect(self, machine: str, address: str) -> bool:
        """Connect to a machine at an address where it has proved its identity, unless its present one works."""
        peer = self._peers.get((machine, CONTROL))
        if peer is None or peer.address == address or machine in self.linked():
            return False
        self._moves[machine] = _Move(self._listed[machine], address)
        self.set_peers(self._listed)
        return True

    def address_of(self, machine: str) -> str:
        """Return the address at which this host dials a machine, or an empty string."""
        peer = self._peers.get((machine, CONTROL))
        return peer.address if peer is not None else ""

    def linked(self) -> dict[str, str]:
        """By machine, the addresses at which this host's control links are up."""
        return {
            machine: peer.address
            for (machine, lane), peer in self._peers.items()
            if lane == CONTROL and peer.link is not None and peer.link.peer is not None
        }

    def lacks_links(self) -> bool:
        """Whether a member misses any other member, or an agent all voters."""
        linked = self.linked().keys()
        return not linked if self.role == AGENT else bool(self._listed.keys() - linked - {self.machine})

    def greeted(self, link: _Link) -> None:
        """Also notice a second holder of an identity."""
        hello = link.peer
        assert hello is not None
        if link.outgoing_to is None and hello.role in (MACHINE, AGENT):
            if hello.machine == self.machine and hello.incarnation != self.incarnation:
                self.on_twin(host_of(link.client.address))
            earlier = self._callers.get((hello.machine, hello.lane))
            if earlier is not None and earlier.peer is not None and earlier.peer.incarnation == hello.incarnation:
                earlier = self._displaced.get(earlier)
            if earlier is not None:
                self._displaced[link] = earlier
        super().greeted(link)

    def lost(self, link: _Link, error: Exception | None = None) -> None:
        """When a clone leaves, answer the original again, on the link that it has kept open."""
        earlier = self._displaced.pop(link, None)
        super().lost(link, error)
        if link.peer is None and link.held_back is None and link.handshake is not None:
            self.on_stranger(link.client.name, link.handshake.stranger)
        if earlier is not None and not earlier.closed:
            self._callers.setdefault((earlier.name, earlier.lane), earlier)
