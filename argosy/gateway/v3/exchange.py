"""The interface between the v3 handlers and the protocol of a call; the JSON gateway and gRPC implement it."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from typing import Any, Final

from ..http.caller import Caller
from ..http.large_body import Body
from .convert import V3Error
from .encoding import Form, lean

#: A request with all of its fields, decoded and checked against ``messages.py``.
Message = dict[str, Any]
#: An answer or a part of one in the JSON gateway's spelling, as :func:`~argosy.gateway.v3.encoding.lean` builds it.
Document = dict[str, Any]
#: The media type of messages of gRPC.
GRPC_TYPE: Final = "application/grpc"


class Header:
    """The header of an answer."""

    def __init__(self, cluster_id: int, member_id: int, revision: int, raft_term: int) -> None:
        self.cluster_id = cluster_id
        self.member_id = member_id
        self.revision = revision
        self.raft_term = raft_term

    def document(self) -> Document:
        """In the JSON gateway's spelling."""
        return lean(
            cluster_id=self.cluster_id, member_id=self.member_id, revision=self.revision, raft_term=self.raft_term
        )


class Exchange(ABC):
    """One call: its caller, its messages, and its answer, stream of answers or error.

    A call ends once, with one of the ``answer`` methods, :meth:`end` or :meth:`refuse`.  Later output is dropped.
    """

    def __init__(self, caller: Caller, client: str, link: object, authorization: str, form: Form) -> None:
        self.caller = caller
        #: The address that limits apply to.
        self.client = client
        #: Identifies the connection, which other calls may share.
        self.link = link
        #: The caller's token; empty if there is none.
        self.authorization = authorization
        #: Builds the parts of what :meth:`answer` takes.
        self.form = form

    @property
    @abstractmethod
    def path(self) -> str:
        """The method's path at the JSON gateway, by which logs name it."""

    @property
    @abstractmethod
    def needs_leader(self) -> bool:
        """Whether the client wants an error instead of waiting while this member has no leader."""

    # -- the request ---------------------------------------------------------------------------

    @abstractmethod
    def message(self) -> Message:
        """The request of a method that takes one message; raises :class:`V3Error`."""

    @abstractmethod
    def all_messages(self) -> Iterator[Message] | None:
        """The requests of a method that takes several; taking the next one raises :class:`V3Error`.

        None if they are still arriving: then :meth:`on_message` and :meth:`next_message` deliver them.
        """

    @abstractmethod
    def on_message(self, action: Callable[[], None]) -> None:
        """Call ``action`` when another message, or the end of the request, may have arrived."""

    @abstractmethod
    def next_message(self) -> Message | None:
        """The next message that has arrived, if any; raises :class:`V3Error`."""

    @property
    @abstractmethod
    def exhausted(self) -> bool:
        """Whether the request has ended, and all of its messages were taken."""

    @abstractmethod
    def hold(self, waits: bool) -> None:
        """Stop or resume accepting messages from the client."""

    # -- one answer ----------------------------------------------------------------------------

    @abstractmethod
    def answer(self, header: Header, fields: dict[str, Any]) -> None:
        """Answer with a header, and other fields in :attr:`form`, which need no conversion."""

    @abstractmethod
    def answer_document(self, document: Document) -> None:
        """Answer with a document."""

    @abstractmethod
    def encode_items(self, field: str, items: list[Document]) -> bytes:
        """Encode items of a repeated field of the answer; every exchange of the same class can send the result."""

    @abstractmethod
    def large_body(self) -> Body:
        """Takes an answer in pieces, instead of the methods above."""

    @property
    @abstractmethod
    def protobuf_answer(self) -> str:
        """The name of the answer's message if those pieces are a message of gRPC; empty if they are JSON."""

    # -- a stream of answers -------------------------------------------------------------------

    @abstractmethod
    def begin(self) -> None:
        """Start the stream, unless it has started."""

    @property
    @abstractmethod
    def streaming(self) -> bool:
        """Whether an error would end a stream, instead of being the whole answer."""

    @abstractmethod
    def send(self, document: Document, events: list[bytes] | None = None) -> bool:
        """Send one message, with ``events`` from :meth:`encode_items`; False if the client is gone."""

    @property
    @abstractmethod
    def full(self) -> bool:
        """Whether the client is so far behind that the stream should wait."""

    @abstractmethod
    def on_drain(self, action: Callable[[], None] | None) -> None:
        """Call ``action`` when the client has caught up."""

    @abstractmethod
    def end(self) -> None:
        """End the stream without an error."""

    # -- errors and cancellation ---------------------------------------------------------------

    @abstractmethod
    def refuse(self, error: V3Error) -> None:
        """End the call with an error."""

    @abstractmethod
    def cancel(self, code: int, text: str) -> None:
        """End the call with this status, and tell its handler to stop."""

    @abstractmethod
    def on_close(self, action: Callable[[], None] | None) -> None:
        """Call ``action`` if the call is canceled before its handler ends it."""

    @property
    @abstractmethod
    def done(self) -> bool:
        """Whether the call has ended."""
