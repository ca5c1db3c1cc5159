"""The net port over TCP and TLS: one outgoing link per machine and lane, and links of clients.

A machine sends on links that it opened and receives on links that others opened; a client gets its
answers on its own link.  Frames of one turn of the event loop leave in one write.  While the loop is busy, another
thread can read and write the control links (:meth:`TcpNet.attend`); the loop gets their frames later.

Unauthenticated peers are limited to few links, small frames and little time.  If there are too many,
the oldest is closed, so they never keep a machine out.
"""

from __future__ import annotations

import asyncio
import logging
import math
import resource
import socket
import ssl
import struct
import threading
from collections import OrderedDict, deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress

from kernel.ports.guard_reports import GuardReport
from kernel.util.backoff import Backoff
from kernel.util.host_port import join_host_port, split_host_port
from metrics.sample import Sample

from .attendant import Attendant
from .codec import FrameError
from .frames import FrameReader, frame
from .guard_reports import GuardReports
from .handshake import AGENT, CLIENT, GUEST, HANDSHAKE_S_MAX, HELLO_BYTES_MAX, MACHINE, Handshake, HandshakeError, Hello
from .knocks import Knocker
from .older_peers import OlderPeers
from .peer_tls import PeerTls
from .round_trips import Meter, round_trips_s
from .router import ClientIdentity, agent_sender
from .silence import limit_unacknowledged, probe_when_idle, unaccepted, unacknowledged_s
from .stream import Stream, accept, connect
from .subjects import Subject, subject_of
from .tls import identity_of
from .tls_thread import TlsThread
from .user_tls import describe

logger = logging.getLogger("argosy.transport")

#: Lanes: separate links, so that snapshots, blobs and other large frames never delay a heartbeat.
CONTROL = 0
BULK = 1
LANES = (CONTROL, BULK)
#: Bytes that may wait on one link; beyond it frames are dropped and counted.
SEND_QUEUE_BYTES_MAX = 32 * 1024 * 1024
#: Bytes of frames from all links that may wait for a busy loop; beyond it frames are dropped and counted.
HELD_BYTES_MAX = 64 * 1024 * 1024
#: Frames that may wait for an agent's new bulk link to a voter.
EARLY_FRAMES_MAX = 100
#: Links that others may open to this host, and the share of this process's file descriptors that they may use.
INBOUND_LINKS_MAX = 16_384
DESCRIPTORS_PART = 0.3
#: Links whose TLS or hello is not complete, and links of guests, who have no certificate.
STRANGERS_MAX = 128
GUESTS_MAX = 32
#: Limits of a guest: bytes of a frame, frames, and seconds.  Guests ask for the cluster's authority, or to join.
GUEST_FRAME_BYTES_MAX = 16 * 1024
GUEST_FRAMES_MAX = 100
GUEST_S_MAX = 60.0
#: Connections that wait to be accepted, and seconds to wait when there are no free file descriptors.  The queue
#: must hold the leader's knocks, and the attempts of other voters, for as long as a host may stall.
BACKLOG_MAX = 512
ACCEPT_AGAIN_S = 0.1
#: While more connections than this wait to be accepted, those that have waited for so many seconds are closed.
#: Otherwise every handshake would time out when hundreds of agents connect at once.
_CONGESTED = 32
_STALE_S = 2.0
#: Longest reason for refusing a link, in characters: the peer may have chosen some of them.
REASON_CHARS_MAX = 300
#: Seconds between attempts to open a link: doubling from the first to the last, with jitter.
RECONNECT_S_FIRST = 0.05
RECONNECT_S_LAST = 1.0
#: Seconds without an acknowledgement after which a link between machines is given up: for control, and for bulk data,
#: which may also wait for a busy host.  A new link works as soon as the network does; TCP's pauses would keep growing.
SILENT_S = 5
BULK_SILENT_S = 20
#: Seconds after which an idle link between machines is probed.
IDLE_S = 30


class Counters:
    """Counters for metrics."""

    def __init__(self) -> None:
        self.bytes_sent = 0
        self.bytes_received = 0
        self.frames_sent = 0
        self.frames_received = 0
        self.dropped: dict[str, int] = {}
        self.refused: dict[str, int] = {}
        self.connects = 0

    def drop(self, why: str) -> bool:
        """Count a dropped frame; always False."""
        self.dropped[why] = self.dropped.get(why, 0) + 1
        return False


class _Link:
    """One TCP connection, either direction."""

    def __init__(self, net: TcpNet, outgoing_to: str | None, lane: int, dialed: str = "") -> None:
        self.net = net
        self.dialed = dialed  # the host of an outgoing link
        self.subject: Subject | None = None  # of a certificate that the user has supplied
        self.outgoing_to = outgoing_to
        self.lane = lane
        self.stream: Stream | None = None
        self.reader = FrameReader(first_bytes_max=HELLO_BYTES_MAX)
        self.handshake: Handshake | None = None
        self.peer: Hello | None = None
        self.held_back: Hello | None = None  # the hello of an older host, until that is admitted
        self.name = ""
        self.sender = ""  # of its frames, once it is a control link of a machine
        self.client = ClientIdentity()
        self._held: deque[bytes] = deque()  # received, and not delivered yet
        self._held_bytes = 0  # counted against HELD_BYTES_MAX
        self._fault = ""  # follows the held frames
        self.waiting: list[bytes] = []
        self.waiting_bytes = 0
        self.deadline: asyncio.TimerHandle | None = None
        self.frames = 0  # of a guest, after the hello
        self.closed = False
        self.is_probed = False

    async def open(self, connection: socket.socket, tls: ssl.SSLContext | None) -> None:
        """Take over a socket, and complete the TLS handshake; raises ``OSError``."""
        stream = Stream(self.net.loop, connection, self.net.lock)
        await stream.begin(self, tls, self.dialed, self.net.tls_thread)
        self.stream = stream
        certificate = stream.session.getpeercert() if stream.session is not None else None
        if self.net.peer_tls is not None:
            self._check_certificate(self.net.peer_tls, subject_of(certificate))
            return
        identity = identity_of(certificate)
        self.say_hello(identity, guest_only=tls is not None and identity is None)

    def _check_certificate(self, tls: PeerTls, subject: Subject | None) -> None:
        if self.outgoing_to is None:  # names may have to be looked up first
            self.subject = subject
        elif refusal := tls.refusal_of_server(subject, self.dialed):
            self.net.refuse(self, refusal)
        else:
            self.say_hello()

    def say_hello(self, identity: tuple[str, str] | None = None, guest_only: bool = False) -> None:
        """Begin the handshake; ``identity``: the peer's name and role in a certificate of the cluster's authority."""
        self.handshake = Handshake(self.net.cluster, identity, may_guest=True)
        self.guest_only = guest_only
        assert self.stream is not None
        try:
            host, port = self.stream.socket.getpeername()[:2]
        except OSError:  # reset already, which the first read reports
            host = ""
            port = 0
        self.client = ClientIdentity(identity[0] if identity is not None else "", join_host_port(host, port))
        self.deadline = self.net.loop.call_later(HANDSHAKE_S_MAX, self._hello_overdue)
        self.stream.write(frame(self.net.hello(self.lane).encode()))
        self.stream.resume_reading()

    def _hello_overdue(self) -> None:
        if self.held_back is not None:
            self.close()
        elif self.peer is None:
            self.net.refuse(self, f"no hello within {HANDSHAKE_S_MAX:g} s")

    def take(self, data: bytes) -> None:
        """Cut bytes into frames, which wait for :meth:`deliver`."""
        net = self.net
        net.counters.bytes_received += len(data)
        try:
            payloads = [] if self._fault else self.reader.feed(data)
        except FrameError as error:
            self._fault = str(error)
            return
        if net.tap is None or not self.sender:
            self._held.extend(payloads)
            return
        for payload in payloads:
            net.tap(self.sender, payload)
            if net.held_bytes > HELD_BYTES_MAX:
                net.counters.drop("queue_full")
                continue
            self._held.append(payload)
            self._held_bytes += len(payload)
            net.held_bytes += len(payload)

    def deliver(self) -> None:
        """Handle the frames that have arrived."""
        held = self._held
        stream = self.stream
        net = self.net
        assert stream is not None
        try:
            while held and not stream.is_closed:
                payload = held.popleft()
                if self.peer is None:
                    self._greet(payload)
                    continue
                if self.peer.role == GUEST:
                    self._count()
                net.counters.frames_received += 1
                net.received(self, payload)
            if self._fault:
                raise FrameError(self._fault)
        except FrameError as error:
            net.refuse(self, str(error))
        if self._held_bytes:
            self._release()

    def _release(self) -> None:
        with self.net.lock:
            self.net.held_bytes -= self._held_bytes
            self._held_bytes = 0

    def _count(self) -> None:
        self.frames += 1
        if self.frames > GUEST_FRAMES_MAX:
            raise FrameError(f"guest_frames_max: a guest sends at most {GUEST_FRAMES_MAX} frames")

    def _greet(self, payload: bytes) -> None:
        if self.held_back is not None and self.net.older_peers is not None:
            self.net.older_peers.overhear(self, self.held_back, payload)
            return
        if self.handshake is None:
            raise HandshakeError("a hello before the certificate was accepted")
        hello = self.handshake.receive(payload)
        if self.guest_only and hello.role != GUEST:
            raise HandshakeError("a peer without a certificate may only be a guest")
        if self.outgoing_to is not None and (hello.role, hello.machine) != (MACHINE, self.outgoing_to):
            raise HandshakeError(
                f"machine {self.outgoing_to} was expected there, "
                f"{'' if hello.role == MACHINE else hello.role + ' '}{hello.machine} answered"
            )
        if self.net.holds_back(self, hello):
            self.held_back = hello
        else:
            self._complete(hello)

    def _complete(self, hello: Hello) -> None:
        self.peer = hello
        if self.deadline is not None:
            self.deadline.cancel()
        self.net.greeted(self)

    def admit(self, frames: list[bytes]) -> None:
        """Complete the handshake of a link that was held back, and deliver the frames that have waited."""
        hello, self.held_back = self.held_back, None
        if hello is None or self.closed:
            return
        try:
            self._complete(hello)
            for payload in frames:
                self.net.received(self, payload)
        except FrameError as error:
            self.net.refuse(self, str(error))

    def send(self, payload: bytes) -> bool:
        """Queue a frame for the write at the end of this turn."""
        if self.closed or self.stream is None:
            return self.net.counters.drop("no_link")
        if self.waiting_bytes + self.stream.unsent_bytes > SEND_QUEUE_BYTES_MAX:
            return self.net.counters.drop("queue_full")
        self._write(payload)
        self.net.counters.frames_sent += 1
        return True

    @property
    def is_busy(self) -> bool:
        """Whether frames wait for the network."""
        return self.stream is not None and bool(self.waiting or self.stream.unsent_bytes)

    def _write(self, payload: bytes) -> None:
        data = frame(payload)
        if not self.waiting:
            self.net.loop.call_soon(self._flush)
        self.waiting.append(data)
        self.waiting_bytes += len(data)

    def _flush(self) -> None:
        waiting = self.waiting
        self.waiting = []
        if self.closed or self.stream is None or not waiting:
            return
        self.net.counters.bytes_sent += self.waiting_bytes
        self.waiting_bytes = 0
        self.stream.write(b"".join(waiting) if len(waiting) > 1 else waiting[0])

    def round_trips_s(self) -> list[float]:
        """The kernel's smoothed and shortest round trip (``TCP_INFO``); empty if the link is not open."""
        if self.peer is None or self.stream is None:
            return []
        try:
            return round_trips_s(self.stream.socket)
        except OSError, struct.error:  # closed just now, or the kernel's struct is shorter
            return []

    def silent_s(self) -> float:
        """Seconds since the other kernel's last acknowledgement.  From now on, it is asked for one every second."""
        if self.peer is None or self.stream is None:
            return math.inf
        self.set_probing(True)
        return unacknowledged_s(self.stream.socket)

    def set_probing(self, is_on: bool) -> None:
        """Probe the link once a second while it is idle, or only rarely."""
        if self.stream is not None and is_on != self.is_probed:
            self.is_probed = is_on
            with suppress(OSError):  # closed just now
                probe_when_idle(self.stream.socket, *((1, 1, SILENT_S) if is_on else (IDLE_S, SILENT_S, 1)))

    def connection_lost(self) -> None:
        if not self.closed:
            self.closed = True
            self._release()
            self.net.lost(self)

    def close(self) -> None:
        """Abort the connection."""
        if self.stream is not None:
            self.stream.abort()


def _sender_of(link: _Link) -> str:
    """How the net port names the peer of a link, after its hello."""
    assert link.peer is not None
    if link.peer.role == AGENT:
        return agent_sender(link.peer.machine)
    return link.peer.machine if link.peer.role == MACHINE else link.name


class _Peer:
    """An outgoing link, which is opened again whenever it is lost."""

    def __init__(self, net: TcpNet, machine: str, address: str, lane: int) -> None:
        self.net = net
        self.machine = machine
        self.address = address
        self.lane = lane
        self.link: _Link | None = None
        self.failures = 0
        self.wanted = True
        self.last_error = ""
        self.early: list[bytes] = []  # frames that wait for the first link
        self._seen = asyncio.Event()
        self.task = net.loop.create_task(self._open())

    async def _open(self) -> None:
        while self.wanted:
            try:
                host, port = split_host_port(self.address)
                link = _Link(self.net, self.machine, self.lane, host)
                tls = self.net.peer_tls.client.context() if self.net.peer_tls is not None else self.net.client_tls
                async with asyncio.timeout(HANDSHAKE_S_MAX):
                    await link.open(await connect(self.net.loop, host, port), tls)
            except (TimeoutError, OSError, ssl.SSLError, ValueError) as error:
                self._log_failure(error)
                await self._wait_to_retry()
                continue
            if self.wanted:
                self.link = link
            else:
                link.close()
            return

    def _log_failure(self, error: Exception) -> None:
        text = str(error) or type(error).__name__
        if isinstance(error, ssl.SSLCertVerificationError):
            text = f"its certificate is not signed by this cluster's authority ({error.verify_message})"
        if text != self.last_error:
            logger.info("no link to %s at %s: %s", self.machine, self.address, text)
            self.last_error = text

    async def _wait_to_retry(self) -> None:
        """Wait before the next attempt, at most until the machine connects to this host."""
        self._seen.clear()
        try:
            await asyncio.wait_for(self._seen.wait(), self._pause())
        except TimeoutError:
            pass

    def seen(self, incarnation: str = "") -> None:
        """The machine has opened a link of its own to this host: it can be reached again.

        A link to another ``incarnation`` of its host leads nowhere: a power cut does not reset connections.
        """
        self._seen.set()
        link = self.link
        if incarnation and link is not None and link.peer is not None and link.peer.incarnation != incarnation:
            link.close()

    def _pause(self) -> float:
        delay = Backoff(RECONNECT_S_FIRST, RECONNECT_S_LAST).after(self.failures)
        self.failures += 1
        return delay * (0.5 + self.net.draw(1000) / 1000)

    def reopen(self) -> None:
        """The link went down: try again after a pause."""
        self.link = None
        if self.wanted:

            async def later() -> None:
                await self._wait_to_retry()
                await self._open()

            self.task = self.net.loop.create_task(later())

    def close(self) -> None:
        """Close the link for good."""
        self.wanted = False
        self.task.cancel()
        if self.link is not None:
            self.link.close()


class TcpNet:
    """Implements the net port: connects to other hosts, and accepts hosts and clients."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        cluster: str,
        machine: str,
        incarnation: str,
        draw: Callable[[int], int],
        server_tls: ssl.SSLContext | None = None,
        client_tls: ssl.SSLContext | None = None,
        role: str = MACHINE,
        peer_tls: PeerTls | None = None,
    ) -> None:
        """``role``: this host's role, which must match its certificate.  ``peer_tls`` replaces both contexts."""
        self.loop = loop
        self.cluster = cluster
        self.machine = machine
        self.incarnation = incarnation
        self.role = role
        self.draw = draw
        self.server_tls = server_tls
        self.client_tls = client_tls
        self.peer_tls = peer_tls
        self.counters = Counters()
        self.tls_thread = TlsThread()
        #: guards the sockets of all links, and is held while ``tap`` runs
        self.lock = threading.RLock()
        #: sees each frame of a control link as it is read, on whichever thread: ``tap(sender, frame)``
        self.tap: Callable[[str, bytes], None] | None = None
        self.held_bytes = 0
        self.older_peers: OlderPeers | None = None
        self._attendant = Attendant(self.lock)
        self._knocker = Knocker(loop)
        self._meter = Meter(loop)
        self._guard_reports = GuardReports(loop)
        self._peers: dict[tuple[str, int], _Peer] = {}
        self._clients: dict[str, _Link] = {}
        self._inbound: set[_Link] = set()
        self._callers: dict[tuple[str, int], _Link] = {}  # machines that opened a link to this host
        self._bulk_of_agents: dict[_Link, None] = {}  # inbound links, the least recently used first
        self._sending_bulk: set[_Link] = set()  # those of them that may be busy
        self._next_client = 0
        self._on_frame: Callable[[str, bytes], None] = lambda machine, payload: None
        self._on_link: Callable[[str, bool], None] = lambda machine, up: None
        self._descriptors = int(resource.getrlimit(resource.RLIMIT_NOFILE)[0] * DESCRIPTORS_PART)
        self._strangers: OrderedDict[_Link, asyncio.Task[None]] = OrderedDict()
        self._guests: OrderedDict[_Link, None] = OrderedDict()
        self._listeners: dict[socket.socket, asyncio.Task[None]] = {}

    # -- the net port ---------------------------------------------------------------

    def send(self, machine: str, lane: int, payload: bytes) -> bool:
        """Queue a frame for a machine or a client; False if it was dropped.

        A machine that joined while this host was off has no address here yet: it is answered on the link that
        it opened itself.
        """
        peer = self._peers.get((machine, lane))
        link = peer.link if peer is not None else None
        if link is None or link.peer is None:
            link = self._callers.get((machine, lane)) or self._clients.get(machine)
        if link is None and lane == BULK and self.role == AGENT and self._send_early(machine, payload):
            return True
        if link is None and lane == BULK and peer is None and (machine, CONTROL) in self._callers:
            return False  # This is not counted as a loss, because the router has the link opened.
        if link is None or link.peer is None:
            return self.counters.drop("no_link")
        if lane == BULK and link in self._bulk_of_agents:
            self._bulk_of_agents[link] = self._bulk_of_agents.pop(link)
            self._sending_bulk.add(link)
        return link.send(payload)

    def busy_bulk_links(self) -> int:
        """The number of agents' bulk links on which frames wait for the network."""
        self._sending_bulk = {link for link in self._sending_bulk if link.is_busy}
        return len(self._sending_bulk)

    def _send_early(self, machine: str, payload: bytes) -> bool:
        """Open an agent's bulk link to a voter with the first frame for it; whether the frame waits for the link.

        Many agents never need one, and thousands would cost each voter as many TLS sessions and descriptors.
        """
        control = self._peers.get((machine, CONTROL))
        peer = self._peers.get((machine, BULK))
        if control is None or control.link is None or control.link.peer is None:
            return False
        if peer is None:
            peer = self._peers[machine, BULK] = _Peer(self, machine, control.address, BULK)
        if len(peer.early) >= EARLY_FRAMES_MAX:
            return False
        peer.early.append(payload)
        return True

    def set_peers(self, addresses: dict[str, str]) -> None:
        """Keep links to exactly these machines."""
        others = {machine: address for machine, address in addresses.items() if machine != self.machine}
        for machine, lane in list(self._peers):
            if others.get(machine) != self._peers[machine, lane].address:
                self._peers.pop((machine, lane)).close()
        for machine, address in others.items():
            for lane in (CONTROL,) if self.role == AGENT else LANES:
                if (machine, lane) not in self._peers:
                    self._peers[machine, lane] = _Peer(self, machine, address, lane)

    def round_trip_s(self, machine: str) -> float:
        """The shortest round trip of the control link to a machine, which ignores its load; 0 without a link."""
        link = self._control_link(machine)
        return min(link.round_trips_s(), default=0.0) if link is not None else 0.0

    def measure(self, addresses: Mapping[str, str], done: Callable[[dict[str, float], None], None]) -> None:
        """Find the shortest round trip to each of these machines that answers, even if no link leads there."""
        self._meter.measure(addresses, {machine: self.round_trip_s(machine) for machine in addresses}, done)

    def _control_link(self, machine: str) -> _Link | None:
        peer = self._peers.get((machine, CONTROL))
        return peer.link if peer is not None and peer.link is not None else self._callers.get((machine, CONTROL))

    def silent_s(self, machine: str) -> float:
        """Seconds since a machine's kernel has acknowledged anything on the control link; infinite without one."""
        link = self._control_link(machine)
        return link.silent_s() if link is not None else math.inf

    def stop_probing(self) -> None:
        """Undo what :meth:`silent_s` has begun."""
        for link in (*self._callers.values(), *(peer.link for peer in self._peers.values())):
            if link is not None:
                link.set_probing(False)

    def knock(self, address: str) -> None:
        """Begin a connection, only to see whether a process listens there."""
        self._knocker.knock(address)

    def knocks(self) -> dict[str, bool]:
        """By address, whether a knock was accepted or refused since the last call."""
        return self._knocker.outcomes()

    def peer_addresses(self) -> list[str]:
        """The transport addresses of the machines to which links are kept."""
        return sorted({peer.address for peer in self._peers.values()})

    def guard_report(self, guard: str) -> GuardReport | None:
        """The last report of a container guard, given the hash of its token."""
        return self._guard_reports.of(guard)

    def listen(self, on_frame: Callable[[str, bytes], None]) -> None:
        """Set what receives incoming frames."""
        self._on_frame = on_frame

    def on_link(self, callback: Callable[[str, bool], None]) -> None:
        """Set what is called when the control link to a machine comes up or goes down."""
        self._on_link = callback

    def client_of(self, client: str) -> ClientIdentity:
        """The identity behind a client's link."""
        link = self._clients.get(client)
        return link.client if link is not None else ClientIdentity()

    # -- for another thread -----------------------------------------------------------

    def send_now(self, machine: str, payload: bytes) -> None:
        """Write a frame to a machine's control link, ahead of those that wait for the end of the loop's turn."""
        peer = self._peers.get((machine, CONTROL))
        link = peer.link if peer is not None else None
        if link is None or not link.sender:
            link = self._callers.get((machine, CONTROL))
        stream = link.stream if link is not None and link.sender else None
        if stream is not None and stream.unsent_bytes <= SEND_QUEUE_BYTES_MAX:
            stream.write(frame(payload))

    def attend(self, seconds: float) -> None:
        """Serve the control links for this time, in place of the loop; no longer, however many have frames."""
        self._attendant.attend(seconds)

    # -- serving ------------------------------------------------------------------------

    async def serve(self, host: str, port: int) -> None:
        """Listen at one more address; raises ``OSError`` if it is in use."""
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        listener = socket.create_server((host, port), family=family, backlog=BACKLOG_MAX)
        listener.setblocking(False)
        self._listeners[listener] = self.loop.create_task(self._accept(listener))

    @property
    def port(self) -> int:
        """The first port that it listens on."""
        return int(next(iter(self._listeners)).getsockname()[1])

    async def _accept(self, listener: socket.socket) -> None:
        while True:
            await self.tls_thread.take_turn()  # links that were accepted faster would only push each other out
            try:
                connection = await self._accept_fresh(listener)
            except OSError as error:
                logger.warning("no link can be accepted: %s", error.strerror)
                await asyncio.sleep(ACCEPT_AGAIN_S)
                continue
            link = _Link(self, None, CONTROL)
            self._strangers[link] = self.loop.create_task(self._meet(link, connection))
            await asyncio.sleep(0)  # from here on the task owns the connection, and closes it when it is canceled
            if len(self._strangers) > STRANGERS_MAX:
                oldest, meeting = self._strangers.popitem(last=False)
                meeting.cancel()
                self.refuse(oldest, f"strangers_max: more than {STRANGERS_MAX} links before their hello")

    async def _accept_fresh(self, listener: socket.socket) -> socket.socket:
        """If a long queue were served in order, every handshake would end after its peer has given up."""
        for _ in range(unaccepted(listener) - _CONGESTED):
            connection = await accept(self.loop, listener)
            if unacknowledged_s(connection) < _STALE_S:
                return connection
            connection.close()
        return await accept(self.loop, listener)

    async def _meet(self, link: _Link, connection: socket.socket) -> None:
        """Accept TLS; the hello has a deadline of its own."""
        try:
            if not await self._begins_handshake(link, connection):
                self._strangers.pop(link, None)
                return
            if self.peer_tls is not None:
                await self._meet_peer(link, connection, self.peer_tls)
                return
            async with asyncio.timeout(HANDSHAKE_S_MAX):
                await link.open(connection, self.server_tls)
        except TimeoutError, OSError:  # ssl.SSLError is one, too
            self._strangers.pop(link, None)

    async def _begins_handshake(self, link: _Link, connection: socket.socket) -> bool:
        """Whether a new connection is a link.  One that stays silent, or brings a guard's report, is closed."""
        try:
            async with asyncio.timeout(HANDSHAKE_S_MAX):
                return not await self._guard_reports.take(connection)
        except TimeoutError:
            self.refuse(link, f"no hello within {HANDSHAKE_S_MAX:g} s")
            return False

    async def _meet_peer(self, link: _Link, connection: socket.socket, tls: PeerTls) -> None:
        """Accept TLS with the user's certificates; nothing is read until the peer's is accepted."""
        try:
            address = connection.getpeername()[0]
        except OSError:
            connection.close()
            raise
        try:
            async with asyncio.timeout(HANDSHAKE_S_MAX):
                await link.open(connection, tls.server.context())
                refusal = await tls.refusal_of_client(link.subject, address)
        except ssl.SSLError as error:
            refusal = f"TLS with {address} failed: {describe(error)}"
        except TimeoutError:
            refusal = (
                f"TLS with {address}, and looking up the names in its certificate, took over {HANDSHAKE_S_MAX:g} s"
            )
        if refusal:
            self._strangers.pop(link, None)
            self.refuse(link, refusal)
        elif not link.closed:
            link.say_hello()

    def hello(self, lane: int) -> Hello:
        """The first message on a link."""
        return Hello(self.cluster, self.machine, self.incarnation, self.role, lane)

    def holds_back(self, link: _Link, hello: Hello) -> bool:
        """Whether the peer must first tell its version.  A command in the name of a host has no incarnation."""
        is_host = hello.role in (MACHINE, AGENT) and bool(hello.incarnation)
        if not is_host or self.older_peers is None or not self.older_peers.holds(link, hello):
            return False
        self._strangers.pop(link, None)
        return True

    def greeted(self, link: _Link) -> None:
        """A handshake is complete."""
        self.counters.connects += 1
        assert link.peer is not None
        if link.peer.role in (MACHINE, AGENT):
            self._watch(link, link.peer)
        if link.outgoing_to is not None:
            peer = self._peers.get((link.outgoing_to, link.lane))
            if peer is not None:
                peer.failures = 0
                peer.last_error = ""
                peer.link = link
                early = peer.early
                peer.early = []
                for payload in early:
                    link.send(payload)
            if link.lane == CONTROL:
                self._on_link(link.outgoing_to, True)
            return
        self._strangers.pop(link, None)
        if link.peer.role == GUEST:
            self._receive_guest(link)
        elif len(self._inbound) >= (most := min(INBOUND_LINKS_MAX, self._descriptors)):
            if not self._bulk_of_agents:
                raise HandshakeError(f"inbound_links_max: {most} links are open already")
            self._close_bulk_of_agent(next(iter(self._bulk_of_agents)))
        self._inbound.add(link)
        if link.peer.role in (MACHINE, AGENT):
            link.name = link.peer.machine
            link.lane = link.peer.lane
            if link.peer.role == AGENT:
                self._receive_agent(link)
            self._callers[link.name, link.lane] = link
            for lane in LANES:
                peer = self._peers.get((link.name, lane))
                if peer is not None:
                    peer.seen(link.peer.incarnation)
        else:
            self._next_client += 1
            link.name = f"{link.peer.role}-{self._next_client}"
            self._clients[link.name] = link

    def _receive_agent(self, link: _Link) -> None:
        """An agent that opens a link has given up its earlier bulk link, or has lost it in a power cut."""
        earlier = self._callers.get((link.name, BULK))
        if earlier is not None:
            self._close_bulk_of_agent(earlier)
        if link.lane == BULK:
            self._bulk_of_agents[link] = None

    def _close_bulk_of_agent(self, link: _Link) -> None:
        """Free the link's place at once. The agent opens another when one is needed."""
        link.close()
        link.connection_lost()

    def _watch(self, link: _Link, peer: Hello) -> None:
        """Let the kernel watch a link between machines for silence, and the attendant serve a control link."""
        assert link.stream is not None
        is_control = (link.lane if link.outgoing_to else peer.lane) == CONTROL
        limit_unacknowledged(link.stream.socket, SILENT_S if is_control else BULK_SILENT_S)
        probe_when_idle(link.stream.socket, IDLE_S, SILENT_S, 1)
        if is_control:
            link.sender = _sender_of(link)
            self._attendant.add(link.stream, peer.role == AGENT)

    def _receive_guest(self, link: _Link) -> None:
        link.reader.limit(GUEST_FRAME_BYTES_MAX)
        link.deadline = self.loop.call_later(GUEST_S_MAX, link.close)
        self._guests[link] = None
        if len(self._guests) > GUESTS_MAX:
            self.refuse(self._guests.popitem(last=False)[0], f"guests_max: more than {GUESTS_MAX} guests")

    def received(self, link: _Link, payload: bytes) -> None:
        """A frame after the handshake."""
        self._on_frame(link.sender or _sender_of(link), payload)

    def refuse(self, link: _Link, why: str) -> None:
        """Close a link that broke a rule; each reason is logged once."""
        why = why[:REASON_CHARS_MAX]
        seen = self.counters.refused.get(why, 0)
        if len(self.counters.refused) < 1000 or seen:
            self.counters.refused[why] = seen + 1
        if not seen:
            logger.warning("link refused: %s", why)
        link.close()

    def lost(self, link: _Link, error: Exception | None = None) -> None:
        """A connection ended."""
        if link.deadline is not None:
            link.deadline.cancel()
        if link.held_back is not None and self.older_peers is not None:
            self.older_peers.lost(link, link.held_back)
        if link.stream is not None:
            self._attendant.remove(link.stream)
        self._inbound.discard(link)
        self._bulk_of_agents.pop(link, None)
        self._sending_bulk.discard(link)
        self._strangers.pop(link, None)
        self._guests.pop(link, None)
        if self._callers.get((link.name, link.lane)) is link:
            del self._callers[link.name, link.lane]
            own = self._peers.get((link.name, CONTROL))
            if link.lane == CONTROL and own is not None and (own.link is None or own.link.peer is None):
                self._on_link(link.name, False)  # again: the last frames of a dead host may have followed the report
        if link.name in self._clients:
            del self._clients[link.name]
            self._on_link(link.name, False)
        if link.outgoing_to is not None:
            peer = self._peers.get((link.outgoing_to, link.lane))
            if peer is not None and peer.link is link:
                peer.reopen()
                if self.role == AGENT and (link.outgoing_to, BULK) in self._peers:
                    self._peers.pop((link.outgoing_to, BULK)).close()  # The next frame for it opens another.
                if link.lane == CONTROL and link.peer is not None:
                    self._on_link(link.outgoing_to, False)

    def metrics(self, names: Mapping[str, str]) -> Iterator[Sample]:
        """Traffic with other hosts; ``names``: of machines, by id."""
        counters = self.counters
        yield Sample("argosy_transport_sent_bytes", counters.bytes_sent)
        yield Sample("argosy_transport_received_bytes", counters.bytes_received)
        yield Sample("argosy_transport_sent_frames", counters.frames_sent)
        yield Sample("argosy_transport_received_frames", counters.frames_received)
        yield Sample("argosy_transport_connects", counters.connects)
        yield Sample("argosy_transport_links", self.links_up())
        for reason in ("no_link", "queue_full"):
            yield Sample("argosy_transport_dropped_frames", counters.dropped.get(reason, 0), (reason,))
        yield Sample("argosy_transport_refused_links", sum(counters.refused.values()))
        yield Sample("argosy_transport_guard_reports", self._guard_reports.received)
        for (machine, lane), peer in self._peers.items():
            round_trips = peer.link.round_trips_s() if peer.link is not None else []
            if round_trips:
                labels = names.get(machine, machine), "bulk" if lane else "control"
                yield Sample("argosy_transport_tcp_round_trip_seconds", round_trips[0], labels)

    def links_up(self) -> int:
        """Outgoing links that are ready."""
        return sum(1 for p in self._peers.values() if p.link is not None and p.link.peer is not None)

    async def close(self) -> None:
        """Close the listeners and all links."""
        for listener, accepting in self._listeners.items():
            accepting.cancel()
            await asyncio.wait([accepting])
            listener.close()
        for link, meeting in list(self._strangers.items()):
            meeting.cancel()
            link.close()
        for peer in self._peers.values():
            peer.close()
        for link in list(self._inbound):
            link.close()
        if self.older_peers is not None:
            self.older_peers.close()
        self._peers.clear()
        self.tls_thread.close()
        self._attendant.close()
        self._knocker.close()
        self._meter.close()


__all__ = ["BULK", "CLIENT", "CONTROL", "GUEST", "Counters", "TcpNet"]
