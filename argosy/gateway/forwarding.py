"""The agent's side of the relay (``relay.py``): sends a request to a voter, and fetches the answer piece by piece.

If a voter fails before it has answered a GET or HEAD, the next one is asked.  Any other request is refused then,
because nobody knows whether it was carried out.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import replace

from transport.router import BULK, Router

from .http.caller import Caller
from .http.request import Request
from .relay import FORWARDED_TLS, FORWARDED_UNIT, WAIT_S_MAX, RelayBody, RelayClose, RelayMore, RelayOpen

#: Seconds beyond its wait that a voter may take for an answer.
GRACE_S = 3.0
#: Voters that are asked for one read before it is refused.
TRIES_MAX = 3
#: Hop-by-hop headers, those of browsers, which the agent has checked, and the one that only the agent may set.
_NOT_FORWARDED = frozenset(
    {b"connection", b"keep-alive", b"transfer-encoding", b"expect", b"te", b"trailer", b"upgrade", b"host", b"origin"}
) | {FORWARDED_UNIT}


class Forwarding(ABC):
    """One request on its way to a voter and back; subclasses talk to the client."""

    def __init__(self, router: Router, voters: list[str], caller: Caller, unit: str) -> None:
        """``voters``: their ids, in the order in which they are tried. ``unit``: see :data:`FORWARDED_UNIT`."""
        self._method_prefix = f"{caller.placed.unit} " if caller.placed is not None else ""
        self._has_tls = caller.has_tls
        self._unit = unit
        self._router = router
        self._voters = voters[:TRIES_MAX]
        self._number = 0  # the voter's number of the request; 0 until it has accepted it

    def _open(self, opening: RelayOpen) -> None:
        opening.headers.append([FORWARDED_UNIT, self._unit.encode()])
        if self._has_tls:
            opening.headers.append(list(FORWARDED_TLS))
        if self._voters:
            self._ask(replace(opening, method=self._method_prefix + opening.method))
        else:
            self._unavailable("no voter of the cluster answers")

    def _ask(self, message: RelayOpen | RelayMore) -> None:
        future = self._router.ask(self._voters[0], BULK, "relay", message, WAIT_S_MAX + GRACE_S)
        future.on_done(lambda f: self._answered(message, f.value if f.error is None else None, f.error))

    def _answered(self, message: RelayOpen | RelayMore, value: object, error: BaseException | None) -> None:
        if self._is_done():
            return
        if error is not None or type(value) is not list or len(value) != 3:
            self._failed(message, error)
            return
        self._number, data, is_all = value
        if isinstance(message, RelayOpen):
            self._accepted()
        if data or is_all:
            self._deliver(data, is_all)
        if not is_all:
            self._when_drained(lambda: self._ask(RelayMore(self._number, int(WAIT_S_MAX * 1000))))

    def _failed(self, message: RelayOpen | RelayMore, error: BaseException | None) -> None:
        if isinstance(message, RelayMore):
            self._broke_off()
        elif message.method.removeprefix(self._method_prefix) in ("GET", "HEAD") and len(self._voters) > 1:
            self._voters = self._voters[1:]
            self._ask(message)
        else:
            self._unavailable(f"the voter did not answer: {type(error).__name__}")

    def _send_body(self, data: bytes, more: bool, then: Callable[[], None]) -> None:
        """Send a piece of an open body; ``then`` is called when another one may follow."""
        future = self._router.ask(self._voters[0], BULK, "relay", RelayBody(self._number, data, more), GRACE_S)
        if more:
            future.on_done(lambda _: then())

    def _close(self) -> None:
        """Tell the voter that the client is gone."""
        if self._number:
            self._router.ask(self._voters[0], BULK, "relay", RelayClose(self._number), GRACE_S)

    @abstractmethod
    def _is_done(self) -> bool:
        """Whether the client needs nothing more."""

    @abstractmethod
    def _accepted(self) -> None:
        """The voter has the request, so an open body can follow."""

    @abstractmethod
    def _deliver(self, data: bytes, is_all: bool) -> None:
        """Pass on a piece of the voter's HTTP/1.1 response."""

    @abstractmethod
    def _when_drained(self, action: Callable[[], None]) -> None:
        """Call ``action`` once, as soon as the client can take more."""

    @abstractmethod
    def _unavailable(self, reason: str) -> None:
        """No voter has accepted the request."""

    @abstractmethod
    def _broke_off(self) -> None:
        """The rest of the answer will not come."""


class ForwardedRequest(Forwarding):
    """An HTTP/1.1 request; the client gets the voter's response unchanged."""

    def __init__(self, router: Router, voters: list[str], request: Request, unit: str = "") -> None:
        super().__init__(router, voters, request.caller, unit)
        self._request = request

    def start(self) -> None:
        """Send the request to a voter."""
        request = self._request
        request.on_close = self._close
        is_open = request.unread is not None
        if is_open:
            request.on_body = self._on_body
            request.hold(True)  # until the voter has the request
        headers = [[name, value] for name, value in request.all_headers().items() if name not in _NOT_FORWARDED]
        self._open(
            RelayOpen(request.method, request.path, request.query, headers, request.body, is_open, request.keep_alive)
        )

    def _on_body(self, data: bytes, more: bool) -> None:
        """One piece is in flight at a time; the next one waits at the client."""
        if more:
            self._request.hold(True)
        self._send_body(data, more, lambda: self._request.hold(False))

    def _is_done(self) -> bool:
        return self._request.done

    def _accepted(self) -> None:
        self._request.hold(False)

    def _deliver(self, data: bytes, is_all: bool) -> None:
        self._request.pass_on(data, is_all)

    def _when_drained(self, action: Callable[[], None]) -> None:
        def drained() -> None:
            self._request.on_drain = None
            action()

        if self._request.full:
            self._request.on_drain = drained
        else:
            action()

    def _unavailable(self, reason: str) -> None:
        self._request.answer(503, f'{{"message":"{reason}"}}\n'.encode())

    def _broke_off(self) -> None:
        self._request.give_up()
