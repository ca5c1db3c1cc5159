"""A blocking client of the transport, for the command line: one link, and one ask at a time or a window of posts.

Questions that are known in advance travel with an earlier ask, so that they cost no round trip of their own.
"""

from __future__ import annotations

import errno
import itertools
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any
lazy import selectors

from msgspec import Struct

from kernel.util.host_port import split_host_port

from .codec import FrameError, decode, encode, pack, unpack
from .errors import RemoteError
from .frames import FrameReader, frame
from .handshake import CLIENT, GUEST, MACHINE, Handshake, Hello
from .race import Reached, race
from .ssh_tunnel import OPEN_S, SshProcess, Tunnel, could_ask_user
from .subjects import subject_of
from .tls import Identity, IdentityError, clear_errors, identity_of, use
lazy from . import ca
lazy from .silence import limit_unacknowledged, probe_when_idle

#: Longest time that one endpoint has to answer, in seconds.
CONNECT_S_MAX = 5.0
#: Seconds for which an answer that has come in advance is used.  Beside a longer pause, a round trip costs little.
FRESH_S = 10.0
#: Seconds for which the machine of one of several endpoints may be silent before its link counts as lost.
SILENT_S = 5
#: Seconds in which an endpoint must accept a connection before ssh is tried as well.
_DIRECT_S = 0.5
#: Round trips that it takes to connect and to get a first answer, with some to spare.
_ROUND_TRIPS = 8
#: Seconds that a login with ssh has before the next one begins.
_LOGIN_S = 2.0
#: Bytes of a request that a machine acknowledges even while its host is too busy to read.
_BUFFERED_BYTES = 32 * 1024
#: OpenSSL's codes for a certificate that is not valid at this time.
_UNTIMELY = {9: "is not valid yet", 10: "has expired"}


class UnreachableError(Exception):
    """None of the endpoints answered; the text names each with its reason."""


class UnansweredError(UnreachableError):
    """The link was lost after a request was sent: it may have been executed."""


class ClientTimeout(Exception):
    """The endpoint did not answer in time."""


class _HandshakeDropped(ConnectionError):
    """The host closed the connection during the TLS handshake, without an alert that gives a reason."""


@dataclass(frozen=True, slots=True)
class Credentials:
    """Files of a client; all None for a cluster without TLS."""

    authority: Path | None = None
    certificate: Path | None = None
    key: Path | None = None


class Inquiry(Struct, frozen=True):
    """A question that is repeated while a request waits.  A host that refuses it is not asked again."""

    message: object
    #: Gets each answer, and returns whether the host is still at work.  The request's timeout then starts anew.
    is_at_work: Callable[[object], bool]
    interval_s: float = 1.0


class Request(Struct, frozen=True):
    """A message, and the seconds that its host has to answer."""

    message: object
    timeout: float


class _Route(Struct, frozen=True):
    """How the client of a single endpoint connects."""

    tunnel: Tunnel | None = None
    may_prompt: bool = False
    accept_s: float = CONNECT_S_MAX


class Client:
    """Connects to the first endpoint that answers and keeps that link."""

    def __init__(
        self,
        endpoints: list[str],
        credentials: Credentials | Identity | ssl.SSLContext,
        guest: bool = False,
        machine: tuple[str, str] | None = None,
        is_ready: Callable[[Client, float], bool] | None = None,
        tunnels: Mapping[str, Tunnel] | None = None,
    ) -> None:
        """``guest``: a host that wants to join has no certificate yet.  Without an authority
        either, it can only ask for that (and must compare it with its token's pin).
        ``machine``: (cluster, id) of a host that speaks for itself while it does not run.
        ``is_ready(client, seconds)`` asks one of several endpoints whether it can serve; such a one is preferred.
        ``tunnels``: by endpoint, the way through ssh, which is taken if no endpoint can be reached directly."""
        self._tunnels = tunnels or {}
        self._route = _Route()
        self._failure = ""  # of the last attempt to connect
        self._ssh: SshProcess | None = None
        self._is_ready = is_ready
        self._endpoints = endpoints
        self._credentials = credentials
        role = GUEST if guest else CLIENT
        self._hello = Hello("", "", "", role, 0) if machine is None else Hello(*machine, "", MACHINE, 0)
        self._guest = guest
        self._sent_on = False
        self._is_abandoned = False
        self._socket: socket.socket | None = None
        self._reader = FrameReader()
        self._frames: list[bytes] = []
        self._numbers = itertools.count(1)
        #: The posted requests from the oldest unanswered one on, each with whether it has been answered.
        self._posted: dict[int, bool] = {}
        #: Questions that are sent with the next ask.  They must be harmless if they are repeated, or not needed.
        self.expected: list[Request] = []
        #: By number, those of them that are under way, and the replies that have arrived and are not used yet.
        self._ahead: dict[int, object] = {}
        self._replies: dict[int, list[Any]] = {}
        self._replied_at = 0.0
        self.server: Hello | None = None
        #: Is called before the first request to a host whose hello does not tell its version, and may raise.
        self.check_version: Callable[[Client, float], None] | None = None
        #: The endpoint that was connected last.
        self.endpoint = ""
        #: seconds to add to a short timeout, for the distance of the endpoint that was connected last
        self.distance_s = 0.0

    def ask(self, message: Any, timeout: float, path: str = "control", inquiry: Inquiry | None = None) -> Any:
        """Ask an actor (clients reach the control actor only).

        An answer or error that has come in advance is used once, while it is fresh and nothing has been sent since.
        Raises ``RemoteError``, ``ClientTimeout`` or ``UnreachableError``.
        """
        self._await_posted(0, timeout)
        deadline = time.monotonic() + timeout
        expected = [request for request in self.expected if request.message != message]
        self.expected = expected
        reply = self._early_reply(message)
        if reply is None:
            self.expected = []
            reply = self._exchange(message, path, timeout, expected, inquiry)
        value = unpack(reply[3])
        if reply[2]:
            return value
        self.drop_answers()
        if value[0] == "ask_voter" and not self._sent_on:
            self._sent_on = True  # once: whom it names has a vote
            self.close()
            self.expected = expected
            self._endpoints = [part.strip() for part in str(value[1]).rpartition(": ")[2].split(",")]
            return self.ask(message, max(0.1, deadline - time.monotonic()), path, inquiry)
        raise RemoteError(str(value[0]), str(value[1]))

    def _early_reply(self, message: object) -> list[Any] | None:
        if time.monotonic() - self._replied_at >= FRESH_S:
            self.drop_answers()
        number = next((number for number in self._replies if self._ahead[number] == message), None)
        return None if number is None else self._replies.pop(number)

    def _exchange(
        self, message: object, path: str, timeout: float, ahead: Sequence[Request], inquiry: Inquiry | None
    ) -> list[Any]:
        """Send a request with the questions in ``ahead``, and return its reply."""
        began = time.monotonic()
        deadline = began + timeout
        number = self._send(message, path, timeout, deadline, ahead)
        with self._closing_on_failure(timeout):
            reply = (
                self._await_inquiring(number, deadline, timeout, inquiry) if inquiry else self._await(deadline, number)
            )
        if reply[2]:
            self._await_ahead(began + max((request.timeout for request in ahead), default=0.0))
        self._replied_at = time.monotonic()
        return reply

    def drop_answers(self) -> None:
        """Forget the answers that have come in advance."""
        self._ahead = {}
        self._replies = {}

    def _await_ahead(self, deadline: float) -> None:
        """Wait for the questions that were sent in advance.  One that gets no reply is asked again when due."""
        try:
            while unanswered := self._ahead.keys() - self._replies.keys():
                self._await(deadline, *unanswered)
        except OSError, FrameError:
            self.close()
            clear_errors()

    def post(self, message: Any, timeout: float, window: int) -> None:
        """Send a request to the control actor without waiting for its answer, unless ``window`` are under way.

        The host may execute posted requests in any order.  The error of one is raised by a later call, and
        :meth:`ask` waits for all of them before it sends anything.
        """
        self._await_posted(window - 1, timeout)
        self._posted[self._send(message, "control", timeout, time.monotonic() + timeout)] = False

    def _send(self, message: Any, path: str, timeout: float, deadline: float, ahead: Sequence[Request] = ()) -> int:
        """Send a request, followed by the questions in ``ahead``, and return its number."""
        may_have_ended = (len(self._endpoints) > 1 or self._ssh) and not self._posted
        if self._socket is None or (may_have_ended and _has_ended(self._socket)):
            self.close()
            self._connect(deadline)
            self._check_host(deadline)
        assert self._socket is not None
        self.drop_answers()
        number = next(self._numbers)
        requests = [_encoded(message, path, number, timeout)]
        for request, later in zip(ahead, self._numbers, strict=False):
            self._ahead[later] = request.message
            requests.append(_encoded(request.message, "control", later, request.timeout))
        with self._closing_on_failure(timeout):
            data = b"".join(map(frame, requests))
            if len(self._endpoints) > 1 and self._ssh is None:
                is_small = len(data) <= _BUFFERED_BYTES and not self._posted
                limit_unacknowledged(self._socket, SILENT_S if is_small else 0)
            self._socket.settimeout(max(0.05, deadline - time.monotonic()))
            self._socket.sendall(data)
        return number

    def _check_host(self, deadline: float) -> None:
        if self.check_version is None or self.server is None or self.server.tells_version:
            return
        try:
            self.check_version(self, max(0.05, deadline - time.monotonic()))
        except BaseException:
            self.close()
            raise

    def _await_posted(self, left: int, timeout: float) -> None:
        """Wait until all posted requests are answered, except for the ``left`` newest ones."""
        while len(self._posted) > left:
            oldest = next(iter(self._posted))
            if self._posted[oldest]:
                del self._posted[oldest]
                continue
            with self._closing_on_failure(timeout):
                reply = self._await(time.monotonic() + timeout, *self._posted)
            if not reply[2]:
                self.close()  # The other answers are of no use any more.
                code, text = unpack(reply[3])[:2]
                raise RemoteError(str(code), str(text))
            self._posted[reply[1]] = True

    @contextmanager
    def _closing_on_failure(self, timeout: float) -> Iterator[None]:
        try:
            yield
        except (OSError, FrameError) as error:
            self.close()
            clear_errors()
            if isinstance(error, TimeoutError) and error.errno != errno.ETIMEDOUT:
                raise ClientTimeout(f"no answer within {timeout:g} s") from None
            raise UnansweredError(f"the link was lost: {error}") from None

    def _await(self, deadline: float, *numbers: int) -> list[Any]:
        """Return the first reply to one of these requests."""
        while True:
            reply: list[Any] = decode(self._next_frame(deadline))
            if reply[0] == 2 and reply[1] in self._ahead:
                self._replies[reply[1]] = reply
            if reply[0] == 2 and reply[1] in numbers:
                return reply

    def _await_inquiring(self, number: int, deadline: float, timeout: float, inquiry: Inquiry) -> list[Any]:
        """Return the reply to a request, and ask on the same link meanwhile whether the host is at work."""
        assert self._socket is not None
        while True:
            try:
                return self._await(min(deadline, time.monotonic() + inquiry.interval_s), number)
            except TimeoutError as error:
                if error.errno == errno.ETIMEDOUT or time.monotonic() >= deadline:
                    raise
            asked = next(self._numbers)
            self._socket.sendall(frame(_encoded(inquiry.message, "control", asked, timeout)))
            reply = self._await(deadline, number, asked)
            if reply[1] == number:
                return reply
            if not reply[2]:
                return self._await(deadline, number)
            if inquiry.is_at_work(unpack(reply[3])):
                deadline = time.monotonic() + timeout

    def _connect(self, deadline: float) -> None:
        if not self._endpoints:
            raise UnreachableError("no endpoint is configured")
        if any(endpoint in self._tunnels for endpoint in self._endpoints):
            self._connect_either_way(deadline)
        elif len(self._endpoints) > 1:
            self._choose([self._rival(endpoint, _Route()) for endpoint in self._endpoints], deadline)
        else:
            self._connect_one(deadline)

    def _connect_one(self, deadline: float) -> None:
        endpoint = self._endpoints[0]
        tunnel = self._route.tunnel
        wait = _connect_s(deadline)
        if tunnel is not None:
            left = max(wait, deadline - time.monotonic())
            wait = left if self._route.may_prompt else min(left, OPEN_S)
        try:
            try:
                self._open(endpoint, wait, deadline)
            except _HandshakeDropped:
                if tunnel is not None or self._is_abandoned:
                    raise
                # A busy host drops connections that look abandoned.  No request was sent yet, so another is safe.
                self.close()
                self._open(endpoint, _connect_s(deadline), deadline)
        except (OSError, FrameError, ValueError) as error:
            is_broken = not isinstance(error, ssl.SSLCertVerificationError | FrameError | TimeoutError)
            reason = (self._ssh.complaint() if self._ssh is not None and is_broken else "") or _reason(error)
            if isinstance(error, ssl.SSLCertVerificationError) and error.verify_code in _UNTIMELY and tunnel is None:
                reason += _dates_of_certificate(endpoint, _connect_s(deadline))
            self.close()
            self._failure = f"ssh {tunnel.destination}: {reason}" if tunnel else f"{endpoint}: {reason}"
            raise UnreachableError(self._failure) from None

    def _connect_either_way(self, deadline: float) -> None:
        """Start ssh only if no endpoint is quick to accept, and let it prompt only if nothing else works."""
        with suppress(UnreachableError):
            return self._choose([self._rival(one, _Route(accept_s=_DIRECT_S)) for one in self._endpoints], deadline)
        tunnels = {one: self._tunnels[one] for one in self._endpoints if one in self._tunnels}
        rivals = [self._rival(one, _Route(tunnel)) for one, tunnel in tunnels.items()]
        try:
            return self._choose([*rivals, *(self._rival(one, _Route()) for one in self._endpoints)], deadline)
        except UnreachableError:
            asking = next((rival for rival in rivals if could_ask_user(rival._failure)), None)
            if asking is None or threading.current_thread() is not threading.main_thread():
                raise
        asking._route = _Route(asking._route.tunnel, may_prompt=True)
        asking._connect(deadline)
        return self._take_over(asking)

    def _rival(self, endpoint: str, route: _Route) -> Client:
        rival = Client([endpoint], self._credentials, self._guest)
        rival._hello = self._hello
        rival._sent_on = True
        rival._route = route
        return rival

    def _choose(self, rivals: list[Client], deadline: float) -> None:
        """Take over the link to the best endpoint."""
        seconds = deadline - time.monotonic()
        attempts: list[Callable[[], Reached[Client]]] = []
        previous: threading.Event | None = None
        wait_s = 0.0
        for rival in rivals:
            if rival._route.tunnel is None:
                attempts.append(partial(self._reach, rival, deadline))
            else:
                failed = threading.Event()
                attempts.append(partial(self._reach_in_turn, rival, deadline, previous, wait_s, failed))
                previous = failed
                wait_s += min(_LOGIN_S, seconds / 2 / len(rivals))
        try:
            chosen = race(attempts, Client.close, seconds, lambda: max(rival.distance_s for rival in rivals))
        except ExceptionGroup as failures:
            raise UnreachableError("; ".join(map(str, failures.exceptions))) from None
        for rival in rivals:
            if rival is not chosen:
                rival._abandon(deadline)
        self._take_over(chosen)

    def _take_over(self, rival: Client) -> None:
        assert rival._socket is not None
        self._socket = rival._socket
        self._ssh = rival._ssh
        self._reader = rival._reader
        self.server = rival.server
        self.endpoint = rival.endpoint
        self.distance_s = rival.distance_s
        if self._ssh is None and len(self._endpoints) > 1:
            probe_when_idle(self._socket, 1, 1, SILENT_S - 1)

    def _abandon(self, deadline: float) -> None:
        """Make the thread that connects this client give up: it would crash if it used OpenSSL as the program exits."""
        self._is_abandoned = True
        while (link := self._socket) is not None and time.monotonic() < deadline:
            with suppress(OSError):
                socket.socket.shutdown(link, socket.SHUT_RDWR)  # that of SSLSocket would switch TLS off first
            time.sleep(0.001)

    def _reach_in_turn(
        self, client: Client, deadline: float, after: threading.Event | None, wait_s: float, failed: threading.Event
    ) -> Reached[Client]:
        """Log in with ssh only when the previous login has failed, has led to a host that is not ready, or is slow."""
        if after is not None:
            after.wait(wait_s)
        if client._is_abandoned:
            raise UnreachableError("another endpoint was chosen")
        reached = None
        try:
            reached = self._reach(client, deadline)
        finally:
            if reached is None or not reached.is_ready:
                failed.set()
        return reached

    def _reach(self, client: Client, deadline: float) -> Reached[Client]:
        """Connect the client of one endpoint; this runs on another thread."""
        client._connect(deadline)
        if len(self._endpoints) == 1:  # there is no other host to prefer
            return Reached(client, True)
        try:
            return Reached(client, self._is_ready is None or self._is_ready(client, _connect_s(deadline)))
        except ClientTimeout:  # it is busy, and may be the only one
            client._connect(deadline)
            return Reached(client, False)
        except UnreachableError as error:
            raise UnreachableError(f"{client._endpoints[0]}: {error}") from None
        except Exception:
            client.close()
            raise

    def _open(self, endpoint: str, wait: float, latest: float) -> None:
        """Connect within ``wait`` seconds.  A distant endpoint gets more, but not beyond the time ``latest``."""
        began = time.monotonic()
        host, port = split_host_port(endpoint)
        if self._route.tunnel is None:
            raw = socket.create_connection((host, port), min(wait, self._route.accept_s))
            raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.distance_s = _ROUND_TRIPS * (time.monotonic() - began)
            wait = max(wait, min(wait + self.distance_s, latest - began))
        else:
            self._ssh = SshProcess(self._route.tunnel, self._route.may_prompt)
            raw = self._ssh.socket
        deadline = began + wait
        raw.settimeout(wait)
        self._socket = raw
        if self._is_abandoned:
            raise ConnectionAbortedError("another endpoint was chosen")
        context = self._context()
        identity = None
        if context is not None:
            raw.getpeername()  # raises for a link that is reset already, which the next line would leave open
            wrapped = context.wrap_socket(raw, do_handshake_on_connect=False)
            self._socket = wrapped
            try:
                wrapped.do_handshake()
            except ssl.SSLEOFError, ssl.SSLZeroReturnError, ConnectionResetError, BrokenPipeError:
                raise _HandshakeDropped("the host closed the connection during the TLS handshake") from None
            subject = subject_of(wrapped.getpeercert())
            if subject is None or subject.is_of_cluster:
                identity = identity_of(wrapped.getpeercert())
            elif refusal := subject.wrong_host(host):  # a member of the executable etcd
                raise ValueError(refusal)
        self._reader = FrameReader()
        self._socket.sendall(frame(self._hello.encode()))
        # The time so far may have been lost on this machine, so the host gets its full time to answer the greeting.
        deadline = max(deadline, min(time.monotonic() + wait, latest))
        payload = self._next_frame(deadline)
        hello = decode(payload)
        cluster = hello[3] if type(hello) is list and len(hello) == 8 else ""
        self.server = Handshake(cluster, identity, may_guest=False).receive(payload)
        self.endpoint = endpoint
        if self._ssh is not None and not self._route.may_prompt:
            self.distance_s = 2 * (time.monotonic() - began)  # another login may be needed

    def _context(self) -> ssl.SSLContext | None:
        files = self._credentials
        if isinstance(files, ssl.SSLContext):
            return files
        if isinstance(files, Credentials) and files.authority is None and not self._guest:
            return None
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.check_hostname = False
        if isinstance(files, Identity):
            use(context, files)
            return context
        if files.authority is None:
            context.verify_mode = ssl.CERT_NONE
            return context
        context.load_verify_locations(files.authority)
        if files.certificate is not None:
            context.load_cert_chain(files.certificate, files.key)
        return context

    def _next_frame(self, deadline: float) -> bytes:
        while not self._frames:
            assert self._socket is not None
            left = deadline - time.monotonic()
            if left <= 0:
                raise TimeoutError
            self._socket.settimeout(left)
            data = self._socket.recv(65536)
            if not data:
                raise ConnectionResetError("the host closed the link")
            self._frames.extend(self._reader.feed(data))
        return self._frames.pop(0)

    def close(self) -> None:
        """Drop the link; the next ask opens one again."""
        ssh = self._ssh
        self._ssh = None
        if ssh is not None and self._is_abandoned:
            ssh.release()
        elif ssh is not None:
            ssh.close()
        if self._socket is not None:
            self._socket.close()
            self._socket = None
        self._frames = []
        self._posted = {}
        self.drop_answers()


def _encoded(message: object, path: str, number: int, timeout: float) -> bytes:
    return encode([1, path, pack(message), number, int(timeout * 1000)])


def _connect_s(deadline: float) -> float:
    return max(0.05, min(CONNECT_S_MAX, deadline - time.monotonic()))


def _has_ended(idle: socket.socket) -> bool:
    """Hosts send nothing unasked, so an idle link is readable only at its end."""
    with selectors.DefaultSelector() as selector:
        selector.register(idle, selectors.EVENT_READ)
        return bool(selector.select(0))


def _dates_of_certificate(endpoint: str, seconds: float) -> str:
    """Fetch the certificate that a failed handshake does not give away.  It is only described, not trusted."""
    try:
        validity = ca.validity(ssl.get_server_certificate(split_host_port(endpoint), timeout=seconds).encode())
    except OSError, IdentityError:
        return ""
    return f" (it is valid from {validity.start:%Y-%m-%d %H:%M} to {validity.end:%Y-%m-%d %H:%M} UTC)"


def _reason(error: Exception) -> str:
    if isinstance(error, ssl.SSLCertVerificationError) and error.verify_code in _UNTIMELY:
        now = time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime())
        return f"check its clock and this computer's, which says {now}: its certificate {_UNTIMELY[error.verify_code]}"
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not signed by the context's authority ({error.verify_message})"
    if isinstance(error, ssl.SSLError):
        return f"TLS failed ({error.reason or error})"
    if isinstance(error, TimeoutError):
        return "no answer in time"
    if isinstance(error, ConnectionRefusedError):
        return "connection refused"
    return str(error)
