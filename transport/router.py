"""The router provides references to the actors of other machines, which are used like local ones.

It turns messages into frames for the net port, and frames into messages for local actors. Messages arrive at most once,
and in order for each machine and lane. An ask has a deadline, and fails at once when the control link to its machine is
lost.

Large answers and large commands take the bulk lane, whichever lane was chosen, so smaller ones may overtake them. The
Raft peer's answers never do, because one of them may renew thousands of leases.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, Protocol

from mypy_extensions import mypyc_attr
from pykka import ActorDeadError

from kernel.actor import AskTimeout
from kernel.dispatch import Dispatcher
from kernel.errors import code_of
from kernel.future import Future
from kernel.ports.protocols import Net
from kernel.system import System
from metrics.sample import Sample

from .codec import FrameError, decode, encode, pack, unpack
from .errors import LinkLostError, NoLinkError, RemoteError
from .frames import FRAME_BYTES_MAX
from .handshake import AGENT, GUEST

#: The kinds of frames.
TELL = 0
ASK = 1
REPLY = 2
CONTROL = 0
BULK = 1
_AGENT: Final = AGENT + "-"
#: Actors that agents may reach: their server, the relay of HTTP requests, the source of releases, and the collector
#: of figures.
AGENTS_REACH: Final = frozenset({"desk", "relay", "control", "figures"})
#: Asks of one host that may wait for answers.
ASKS_MAX = 100_000
#: Items from which on the size of a list is checked in parts, before it is encoded whole.
LONG_LIST: Final = 20_000
#: Seconds that an ask waits by default.
ASK_S_DEFAULT: Final = 10.0
#: Bytes above which an answer or a command would hold up the renewals of leases on the control lane.
LARGE_BYTES: Final = 32 * 1024
#: The router itself answers an ask for this path, on the bulk lane.
_BULK_LINK: Final = "bulk-link"


@dataclass(frozen=True, slots=True)
class LinkDown:
    """This is published on the host when the link to a machine is lost."""

    machine: str


class Access(Protocol):
    """An access rule decides which senders may reach which actors."""

    def __call__(self, sender: str, path: str) -> bool:
        """Return whether the sender may reach the actor at this path."""


class RemoteRef:
    """This refers to an actor on another machine, whose address is ``argosy://machine/path``."""

    __slots__ = ("_lane", "_router", "machine", "path")

    def __init__(self, router: Router, machine: str, path: str, lane: int) -> None:
        self._router = router
        self.machine = machine
        self.path = path
        self._lane = lane

    def __str__(self) -> str:
        return f"argosy://{self.machine}/{self.path}"

    def __repr__(self) -> str:
        return str(self)

    def tell(self, message: Any) -> None:
        """Send a message. The sender is not told if it is lost."""
        self._router.tell(self.machine, self._lane, self.path, message)

    def offer(self, message: Any) -> None:
        """Send a message as :meth:`tell` does, since a link always drops what it cannot take."""
        self.tell(message)

    def ask(self, message: Any, *, block: bool = False, timeout: float | None = None) -> Any:
        """Send a request, and return a future for the answer. With ``block``, wait for the answer and return that.

        ``timeout`` is in seconds, and is sent with the request.
        """
        future = self._router.ask(self.machine, self._lane, self.path, message, timeout)
        return future.get(timeout=timeout) if block else future


@mypyc_attr(allow_interpreted_subclasses=True)
class Router:
    """The router sends and receives the messages of a host."""

    def __init__(self, system: System, net: Net, dispatcher: Dispatcher, machine: str) -> None:
        self._system = system
        self._net = net
        self._dispatcher = dispatcher
        self.machine = machine
        # A late answer to the previous host process must not match an ask of this one.
        self._numbers = itertools.count(first_number(dispatcher.clock()))
        self._asks: dict[int, tuple[Future[Any], str, Any]] = {}
        self.bad_frames = 0
        self.dead_letters = 0
        self.may_reach: Access = _clients_reach_control
        #: the identity behind a client's link
        self.client_of: Callable[[str], ClientIdentity] = lambda client: ClientIdentity()
        #: whether a machine may send a message to an actor: (machine, path, message)
        self.may_say: Callable[[str, str, Any], bool] = lambda machine, path, message: True
        self.on_forget: Callable[[str], None] = lambda machine: None
        net.listen(self.receive)

    def ref(self, machine: str, path: str, lane: int = CONTROL) -> Any:
        """Return a reference to an actor on ``machine``. ``path`` does not include the machine's name."""
        return RemoteRef(self, machine, path, lane)

    def tell(self, machine: str, lane: int, path: str, message: Any) -> None:
        """Send one message."""
        self._net.send(machine, lane, encode([TELL, path, pack(message)]))

    def ask(self, machine: str, lane: int, path: str, message: Any, timeout: float | None) -> Future[Any]:
        """Send a request, and return a future that fails at the deadline or when the link is lost."""
        future: Future[Any] = Future(f"argosy://{machine}/{path}")
        if len(self._asks) >= ASKS_MAX:
            future.fail(RemoteError("asks_max", f"asks_max: {ASKS_MAX} asks are under way already"))
            return future
        seconds = ASK_S_DEFAULT if timeout is None else timeout
        number = next(self._numbers)
        frame = encode([ASK, path, pack(message), number, int(seconds * 1000)])
        timer = self._dispatcher.call_later(
            seconds, lambda: self._finish(number, None, AskTimeout(f"no answer from {machine}/{path}"))
        )
        self._asks[number] = (future, machine, timer)
        is_large = len(frame) > LARGE_BYTES and path == "control"
        if not (self._send_large(machine, frame) if is_large else self._net.send(machine, lane, frame)):
            self._finish(number, None, NoLinkError(f"no link to machine {machine}"))
        return future

    def _send_large(self, machine: str, frame: bytes) -> bool:
        """Send a frame on the bulk lane. Return False if it was dropped at once.

        Only an agent can open its bulk link, so the frame may have to wait while the agent is asked to do that.
        """
        if self._net.send(machine, BULK, frame):
            return True
        if machine.startswith((GUEST, "client")):
            return False
        opening = self.ask(machine, CONTROL, _BULK_LINK, None, None)
        if opening.error is not None:
            return False
        opening.on_done(partial(self._send_after_opening, machine, frame))
        return True

    def _send_after_opening(self, machine: str, frame: bytes, opening: Future[Any]) -> None:
        self._net.send(machine, BULK if opening.error is None else CONTROL, frame)

    def _opens_bulk_link(self, sender: str, number: int) -> bool:
        """Answer on the bulk lane, which opens that link. Return whether the answer is on its way."""
        return self._net.send(sender, BULK, encode([REPLY, number, True, pack(None)]))

    def _finish(self, number: int, value: Any, error: BaseException | None) -> None:
        pending = self._asks.pop(number, None)
        if pending is None:
            return  # answered late, or twice
        future, _, timer = pending
        timer.cancel()
        if error is None:
            future.set(value)
        else:
            future.fail(error)

    def link_changed(self, machine: str, up: bool) -> None:
        """Handle a change of the control link to a machine. If it was lost, fail all asks to that machine."""
        if up:
            return
        self._system.publish(LinkDown(machine))
        for number, (_, target, _) in list(self._asks.items()):
            if target == machine:
                self._finish(number, None, LinkLostError(f"the link to machine {machine} was lost"))

    # -- incoming -----------------------------------------------------------------------

    def receive(self, sender: str, frame: bytes) -> None:
        """Handle one frame from a machine or a client. Raise :class:`FrameError` if it is invalid."""
        try:
            is_agent = sender.startswith(_AGENT)
            sender = sender.removeprefix(_AGENT)
            parts = decode(frame)
            if type(parts) is not list or not parts:
                raise FrameError("a frame is an array")
            if parts[0] == REPLY and len(parts) == 4:
                self._on_reply(sender, *parts[1:])
            elif parts[0] == TELL and len(parts) == 3:
                self._on_tell(sender, parts[1], unpack(parts[2]), is_agent)
            elif parts[0] == ASK and len(parts) == 5:
                self._on_ask(sender, parts[1], unpack(parts[2]), parts[3], parts[4], is_agent)
            else:
                raise FrameError(f"no frame has the form [{parts[0]!r}, ...] of {len(parts)}")
        except FrameError:
            self.bad_frames += 1
            raise

    def _target(self, sender: str, path: Any, is_agent: bool) -> Any:
        if type(path) is not str:
            raise FrameError("the target of a frame is a text")
        if (is_agent and path not in AGENTS_REACH) or not self.may_reach(sender, path):
            return None
        return self._system.find(path)

    def _on_tell(self, sender: str, path: Any, message: Any, is_agent: bool) -> None:
        if is_agent or sender.startswith((GUEST, "client")):
            self.dead_letters += 1  # they may only ask: an actor that refuses a tell would fail
            return
        ref = self._target(sender, path, is_agent)
        if ref is None or not self.may_say(sender, path, message) or not ref.offer(message):
            self.dead_letters += 1

    def _on_ask(self, sender: str, path: Any, message: Any, number: Any, deadline_ms: Any, is_agent: bool) -> None:
        if type(number) is not int or type(deadline_ms) is not int:
            raise FrameError("an ask carries its number and its deadline in ms")
        ref = self._target(sender, path, is_agent)
        if ref is None:
            if path == _BULK_LINK and self._opens_bulk_link(sender, number):
                return
            self.dead_letters += 1
            self._reply_error(sender, number, "not_found", f"no actor {path} on {self._system.name}")
            return
        if not is_agent and not sender.startswith((GUEST, "client")) and not self.may_say(sender, path, message):
            self.dead_letters += 1
            self._reply_error(sender, number, "no_member", f"machine {sender} is no member of this cluster")
            return
        ref.ask_back(self._enveloped(sender, message, is_agent), partial(self._reply, sender, path, number))

    def _enveloped(self, sender: str, message: Any, is_agent: bool) -> Any:
        if is_agent:
            return FromAgent(sender, message, self._dispatcher.clock())
        if sender.startswith((GUEST, "client")):
            return FromClient(sender, message, self.client_of(sender))
        return message

    def metrics(self) -> Iterator[Sample]:
        """Yield the numbers of invalid frames and of messages that could not be delivered here."""
        yield Sample("argosy_transport_bad_frames", self.bad_frames)
        yield Sample("argosy_transport_dead_letters", self.dead_letters)

    def _reply(self, sender: str, path: str, number: int, value: Any, error: BaseException | None) -> None:
        if error is None:
            try:
                if type(value) is list and len(value) > LONG_LIST:
                    _check_size(value)
                answer = encode([REPLY, number, True, pack(value)])
                if len(answer) > FRAME_BYTES_MAX:
                    raise FrameError(f"frame_bytes_max: {FRAME_BYTES_MAX} bytes, this has {len(answer)}")
                if len(answer) > LARGE_BYTES and path != "raft":
                    self._send_large(sender, answer)
                else:
                    self._net.send(sender, CONTROL, answer)
            except Exception as failure:
                self._reply_error(sender, number, "unsendable", f"the answer cannot be sent: {failure}")
            return
        code = "dead" if isinstance(error, ActorDeadError) else code_of(error)
        self._reply_error(sender, number, code, str(error))

    def _reply_error(self, sender: str, number: int, code: str, text: str) -> None:
        self._net.send(sender, CONTROL, encode([REPLY, number, False, [0, [code, text]]]))

    def _on_reply(self, sender: str, number: Any, ok: Any, packed: Any) -> None:
        if type(number) is not int or type(ok) is not bool:
            raise FrameError("a reply carries its number and whether it succeeded")
        pending = self._asks.get(number)
        if pending is not None and pending[1] != sender:
            self.bad_frames += 1  # numbers are easy to guess: only who was asked may answer
            return
        value = unpack(packed)
        if ok:
            self._finish(number, value, None)
            return
        if type(value) is not list or len(value) != 2:
            raise FrameError("a refusal is a code and a text")
        self._finish(number, None, RemoteError(str(value[0]), str(value[1])))


@dataclass(frozen=True, slots=True)
class ClientIdentity:
    """A client is identified by its address and by the name in its certificate, which is empty without one."""

    name: str = ""
    address: str = ""


class FromClient:
    """This wraps a client's request together with the client's identity."""

    __slots__ = ("client", "identity", "message")

    def __init__(self, client: str, message: Any, identity: ClientIdentity) -> None:
        self.client = client
        self.message = message
        self.identity = identity


class FromAgent:
    """This wraps an agent's request together with the id in the agent's certificate."""

    __slots__ = ("agent", "arrived", "message")

    def __init__(self, agent: str, message: Any, arrived: float | None = None) -> None:
        self.agent = agent
        self.arrived = arrived  # on this host's monotonic clock
        self.message = message


def first_number(now: float) -> int:
    """Return the number of the first ask: the monotonic clock in microseconds, which no earlier process has reached."""
    return int(now * 1_000_000) + 1


def agent_sender(machine: str) -> str:
    """Return the name under which the net port reports an agent as the sender of a frame."""
    return _AGENT + machine


def _check_size(items: list[Any]) -> None:
    """Raise :class:`FrameError` as soon as the items exceed a frame, encoding a thousand at a time.

    Encoding a million rows only to refuse them would stop all threads for seconds.
    """
    size = 0
    for start in range(0, len(items), 1_000):
        size += len(encode(items[start : start + 1_000]))
        if size > FRAME_BYTES_MAX:
            raise FrameError(f"frame_bytes_max: {FRAME_BYTES_MAX} bytes, these {len(items)} rows have more")


def _clients_reach_control(sender: str, path: str) -> bool:
    """Return whether a sender may reach an actor. Machines reach all, and clients and guests only ``control``."""
    return not sender.startswith((GUEST, "client")) or path == "control"
