"""One request to ``/v3``: authentication, authorization, and the answer or stream of answers.

What a path means is in the modules around it; they take the call and the message.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any, Final

from actors.replica.messages import Propose, Query
from brain import auth
from brain.store import Store
from kernel.errors import ArgosyError, Grpc

from ..http.request import REASONS, Request
from ..members import MemberError
from ..v2.keys import CLOSED, LOCKSMITH
from . import convert
from .convert import V3Error, auth_error, error_of
from .encoding import Form, body, lean, line

logger = logging.getLogger("argosy.door")

#: Seconds a request may take before it is answered with an error.
REQUEST_S_MAX: Final = 5.0

Message = dict[str, Any]
Then = Callable[[Any], None]


class Call:
    """See the module docstring."""

    def __init__(self, door: Any, request: Request) -> None:
        self.door = door
        self.request = request
        self.user: str | None = None
        self.streaming = False

    # -- who asks ------------------------------------------------------------------------------

    def identify(self) -> None:
        """Find the user by the token; raise for a wrong one, and for none where there is no guest."""
        book = self.door.access.book()
        if not book.enabled or self.request.caller.administrator:
            return
        token = self.request.header("authorization")
        if self.door.unit_tokens.grants(token) is not None:
            return  # its rights are looked up for each key
        if token:
            self.user = self.door.access.user_of(token)
            if self.user is None:
                raise auth_error("invalid auth token")
        elif auth.GUEST not in book.roles:
            raise auth_error("user name is empty")

    def need(self, what: str, key: bytes, end: bytes | None = None) -> None:
        """Raise unless this user may read (r) or write (w) the range."""
        if not self.door.allows(self.request, self.user, what, key, end):
            raise self._closed() if self.door.needs_token(self.request, self.user) else auth_error("permission denied")
        if what == auth.WRITE and self.door.keeps_lock(self.request, key, end):
            raise V3Error(Grpc.PERMISSION_DENIED, f"etcdserver: permission denied: {LOCKSMITH}")

    def need_token(self) -> None:
        """Raise for a caller without a name where keys are closed; what also leases and compaction need."""
        if not self.door.needs_token(self.request, self.user):
            return
        if self.door.unit_tokens.grants(self.request.header("authorization")) is None:
            raise self._closed()

    def _closed(self) -> V3Error:
        return V3Error(Grpc.PERMISSION_DENIED, f"etcdserver: permission denied: {CLOSED}")

    def need_operator(self) -> None:
        """Raise unless this request may change members and maintain the store."""
        if not self.door.operates(self.request, self.user):
            raise self._not_permitted()

    def need_manager(self) -> None:
        """Raise unless this request may manage users and roles."""
        if not self.door.manages_users(self.request, self.user):
            raise self._not_permitted()

    def _not_permitted(self) -> V3Error:
        told = self.door.way_in
        return (
            V3Error(Grpc.PERMISSION_DENIED, f"etcdserver: permission denied: {told}")
            if told
            else auth_error("permission denied")
        )

    # -- answering -----------------------------------------------------------------------------

    @property
    def form(self) -> Form:
        """What makes the parts of an answer that :meth:`respond` gets: of JSON, or plain ones for gRPC."""
        return lean if self.request.message is None else dict

    def header(self, revision: int | None = None) -> dict[str, Any]:
        """The header of every answer."""
        return self.door.v3_header(revision)  # type: ignore[no-any-return]

    def respond(self, revision: int, fields: dict[str, Any]) -> None:
        """One answer, in :attr:`form`."""
        message = self.request.message
        if message is None:
            self.reply(revision, **fields)
        else:
            message.answer({"header": self.door.v3_header(revision, dict), **fields})

    def reply(self, revision: int | None = None, **fields: Any) -> None:
        """One answer."""
        self.request.answer(200, body({"header": self.header(revision), **fields}), headers=self.door.v3_headers)

    def bare(self, **fields: Any) -> None:
        """One answer that etcd gives without a header."""
        self.request.answer(200, body(fields), headers=self.door.v3_headers)

    def plain(self, status: int, text: str) -> None:
        """A line of text."""
        headers = {**self.door.cors, "X-Content-Type-Options": "nosniff"}
        self.request.answer(status, text.encode() + b"\n", "text/plain; charset=utf-8", headers)

    def refuse(self, error: V3Error) -> None:
        """An error, in a stream as its last message."""
        text = str(error)
        status = convert.STATUS.get(error.grpc, 500)
        if self.streaming:
            said = {"grpc_code": error.grpc, "http_code": status, "message": text, "http_status": REASONS[status]}
            self.request.chunk(body({"error": said}) + b"\n")
            self.request.end()
            return
        answer = {"error": text, "message": text, "code": error.grpc}
        self.request.answer(status, body(answer), headers=self.door.cors)

    def begin(self) -> None:
        """Start a stream."""
        self.streaming = True
        self.request.begin(self.door.v3_headers)

    def send(self, **fields: Any) -> bool:
        """One message of a stream, in a chunk of its own."""
        message = self.request.message
        return self.request.chunk(line(fields)) if message is None else message.part([message.encode(fields)])

    def event(self, document: dict[str, Any]) -> bytes:
        """An event as :meth:`send_events` takes it, for all calls of the same kind."""
        message = self.request.message
        return body(document) if message is None else message.encode({"events": [document]})

    def send_events(self, events: list[bytes], **fields: Any) -> bool:
        """One message of a watch."""
        message = self.request.message
        if message is not None:
            return message.part([message.encode(fields), *events])
        return self.request.chunk(b'%b,"events":[%b]}}\n' % (line(fields)[: -len(b"}}\n")], b",".join(events)))

    # -- asking --------------------------------------------------------------------------------

    def ask(self, message: Any, then: Then) -> None:
        """Ask the Raft peer; errors are answered."""

        def done(value: Any, error: BaseException | None) -> None:
            if error is not None:
                if not isinstance(error, ArgosyError):
                    logger.error("request for %s failed", self.request.path, exc_info=error)
                self.refuse(error_of(error))
                return
            try:
                then(value)
            except MemberError as of_members:
                self.refuse(of_members.v3)
            except V3Error as refusal:
                self.refuse(refusal)
            except Exception:
                logger.exception("request for %s failed", self.request.path)
                self.refuse(V3Error(Grpc.INTERNAL, "etcdserver: the request could not be answered"))

        self.door.ask_peer(message, done)

    def propose(self, command: list[Any], then: Then, grows: bool = False) -> None:
        """Commit a command."""
        self.ask(Propose(command, REQUEST_S_MAX, bounded=grows), then)

    def query(self, function: Callable[[Store], Any], then: Then, serializable: bool = False) -> None:
        """Read the store, linearizable by default."""
        self.ask(Query(function, not serializable, REQUEST_S_MAX), then)
