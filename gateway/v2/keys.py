"""Handles requests to ``/v2/keys``."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from actors.replica.messages import Propose, Query, ReplicaError
from actors.replica.state import Replica
from brain import commands, tree
from brain.auth import READ, WRITE
from brain.commands import Command
from brain.keyspace import TREE_DEPTH_MAX, TREE_KEY_BYTES_MAX, in_tree
from brain.locks import SEMAPHORES
from brain.records import Node
from brain.store import OWN_PREFIX, Event, Store, StoreError, prefix_end
from brain.tree import TreeError
from kernel.address import Address
from kernel.errors import code_of

from ..auth.password_queue import CHECKS_PER_CLIENT_MAX
from ..auth.users import Access, basic
from ..backend import Backend
from ..http.request import Request
from ..policy import LOCKSMITH
from ..subscriptions import Batch, WatchSubscription
from . import convert
from .convert import Form, FormError
from .large_listing import LargeListing, is_large

logger = logging.getLogger("argosy.gateway")

#: Seconds a write or a quorum read may take before it is answered with an error.
REQUEST_S_MAX: Final = 5.0
REFUSED: Final = "Insufficient credentials"
TOO_MANY_PASSWORDS: Final = (
    f"checks_per_client_max: {CHECKS_PER_CLIENT_MAX} passwords of this client wait to be checked; try again"
)
#: v2's counters of operations, in etcd's order.
COUNTERS: Final = ("gets", "sets", "delete", "update", "create", "compareAndSwap", "compareAndDelete")
_COUNTED: Final = {
    commands.V2_SET: "sets",
    commands.V2_CREATE: "create",
    commands.V2_UPDATE: "update",
    commands.V2_CAS: "compareAndSwap",
    commands.V2_DELETE: "delete",
    commands.V2_CAD: "compareAndDelete",
}
_NO_FORM: Final = Form("", b"", "")
_POSITION: Final = b"X-Etcd-Index: %d\r\nX-Raft-Index: %d\r\nX-Raft-Term: %d\r\n"


def identify(backend: Backend, request: Request, then: Callable[[bool, str | None], None]) -> None:
    """``then(known, user)``: the user of a password, else of a certificate; anonymous callers are known."""
    needed = backend.access.state().enabled and not request.caller.administrator and request.caller.placed is None
    header = request.header("authorization") if needed else ""
    if not header:
        certified = request.caller.certified if needed else ""
        then(True, certified if certified and certified in backend.access.state().users else None)
        return
    given = basic(header)
    if given is None:
        then(backend.unit_tokens.grants(header) is not None, None)  # a unit's rights are looked up for each key
        return
    name, password = given

    def verified(right: bool | None) -> None:
        if right is None:
            backend.plain(request, 429, TOO_MANY_PASSWORDS)
        else:
            then(right, name if right else None)

    backend.access.verify(request.client, name, password, verified)


class Keys:
    """What all requests to ``/v2/keys`` share."""

    def __init__(self, backend: Backend, peer: Address) -> None:
        self.backend = backend
        self.peer = peer
        self.log_time_ms: Callable[[], int] = backend.log_time_ms
        self.operations = {name: [0, 0] for name in COUNTERS}  # [done, refused]
        self._access: Access = backend.access
        self._needs_tokens: bool = backend.policy.keys_are_closed
        fixed = {**backend.cors, "Content-Type": "application/json", "X-Etcd-Cluster-Id": backend.cluster_id}
        self._head = "".join(f"{name}: {value}\r\n" for name, value in fixed.items()).encode()
        self._last_head = b""
        self._last_position = (-1, -1, -1)

    def answer(self, request: Request) -> None:
        """Read a request; answer it, or watch."""
        method = request.method
        if method == "OPTIONS":
            request.answer(200, b"", "", self.backend.cors)
        elif method not in ("GET", "HEAD", "PUT", "POST", "DELETE"):
            self.backend.plain(request, 405, "Method Not Allowed")
        elif request.caller.placed is not None:
            KeysRequest(self, request, is_open=False).run(True, None)
        elif self._needs_tokens or self._access.state().enabled:
            identify(self.backend, request, KeysRequest(self, request, is_open=False).run)
        else:
            KeysRequest(self, request, is_open=True).run(True, None)

    def replica(self) -> Replica:
        """The state of this host's replica: read only."""
        replica: Replica = self.peer.view
        return replica

    def count(self, name: str, error: BaseException | None) -> None:
        """Count an operation."""
        self.operations[name][0 if error is None else 1] += 1

    def head(self, revision: int) -> bytes:
        """The headers of an answer, rendered; reads between two writes share them."""
        raft = self.replica().raft
        position = (revision, raft.log.applied, raft.term)
        if position != self._last_position:
            self._last_head = self._head + _POSITION % position
            self._last_position = position
        return self._last_head


class KeysRequest:
    """One request to ``/v2/keys``."""

    def __init__(self, keys: Keys, request: Request, is_open: bool) -> None:
        """``is_open``: whether keys may be used without a password or a token."""
        self.keys = keys
        self.backend = keys.backend
        self._is_open = is_open
        self.request = request
        self.path = ""
        self.form = _NO_FORM
        self._counter = ""  # of a write, in COUNTERS

    def run(self, known: bool, user: str | None) -> None:
        """Answer the request; the arguments are the result of :func:`identify`."""
        request = self.request
        try:
            self.path = convert.path_of(request.path)
            body = request.body if request.method in ("PUT", "POST") else b""
            if body or request.query:
                self.form = Form(request.query, body, request.header("content-type") if body else "")
            key = self.path.encode("utf-8")  # a key of the tree is text
            if request.method in ("PUT", "POST") and not in_tree(key):
                limits = f"{TREE_KEY_BYTES_MAX} bytes and {TREE_DEPTH_MAX} elements"
                raise FormError(210, f"a path of this tree has at most {limits}")
            if (key + b"/").startswith(OWN_PREFIX):
                raise FormError(110, "keys below /_argosy are Argosy's own")
            convert.check(request.method, self.form)
            reads = request.method in ("GET", "HEAD")
            if not known or not (self._is_open or self._allowed(user, READ if reads else WRITE, key)):
                raise FormError(110, (known and self.backend.policy.denial(request, user)) or REFUSED)
            if not reads and self._touches_protected_lock(key):
                raise FormError(110, LOCKSMITH)
            if reads:
                self._get()
            else:
                self._write(key, convert.command_of(request.method, self.path, self.form))
        except FormError as error:
            self.refuse(error.number, error.cause, 0)
        except UnicodeEncodeError:
            self.refuse(210, "the key is not UTF-8", 0)

    def _touches_protected_lock(self, key: bytes) -> bool:
        """Whether a change of a key, or of what is below it, could touch locksmith's record."""
        touches = key.startswith(SEMAPHORES) or SEMAPHORES.startswith(key + b"/")
        return touches and self.backend.policy.protects_lock(self.request, SEMAPHORES)

    def _allowed(self, user: str | None, what: str, key: bytes) -> bool:
        """A recursive request needs all that lies below as well."""
        if not self.backend.policy.allows(self.request, user, what, key):
            return False
        if not self.form.flag("recursive"):
            return True
        below = key if key.endswith(b"/") else key + b"/"
        return self.backend.policy.allows(self.request, user, what, below, prefix_end(below))

    def head(self, revision: int) -> bytes:
        """The rendered headers of an answer."""
        return self.keys.head(revision)

    def refuse(self, number: int, cause: str, index: int) -> None:
        """etcd's error."""
        status = convert.HTTP_STATUS.get(number, 400)
        headers = self.backend.v2_headers(index, None)
        self.request.answer(status, convert.dumps(convert.error_json(number, cause, index)), headers=headers)

    def fail(self, error: BaseException) -> None:
        """Answer an error of the store."""
        if isinstance(error, TreeError):
            self.refuse(error.number, error.cause, error.index)
        elif isinstance(error, StoreError) and error.code == "compacted":
            self.refuse(401, str(error), 0)
        elif isinstance(error, (ReplicaError, StoreError)):
            self.refuse(300, f"{error.code}: {error}", 0)
        else:
            logger.error("request for %s failed", self.path, exc_info=error)
            self.refuse(300, "the store is not available on this host just now", 0)

    # -- writing -------------------------------------------------------------------------

    def _write(self, key: bytes, command: Command) -> None:
        name = commands.name_of(command)
        self._counter = _COUNTED[name]
        grows = name not in (commands.V2_DELETE, commands.V2_CAD)
        if key.startswith(SEMAPHORES) and self.backend.decides_lock(key):
            command = commands.locksmith(command)
        self.keys.peer.ask_back(Propose(command, REQUEST_S_MAX, bounded=grows), self._written)

    def _written(self, outcome: Any, error: BaseException | None) -> None:
        self.keys.count(self._counter, error)
        if error is not None:
            self.fail(error)
            return
        no_value = self.form.flag("noValueOnSuccess") and self.request.method != "DELETE"
        body = convert.outcome_body(outcome, self.keys.log_time_ms, no_value)
        self.request.answer_with(convert.outcome_status(outcome), self.keys.head(outcome.index), body)

    # -- reading -------------------------------------------------------------------------

    def _get(self) -> None:
        form = self.form
        quorum = form.flag("quorum")
        if not quorum and form.flag("wait"):  # with both, etcd answers at once
            _WatchRequest(self, form.flag("recursive"), form.flag("stream"), form.number("waitIndex", 203)).start()
            return
        store = None if quorum else self.keys.replica().readable_store()
        if store is None:
            self.keys.peer.ask_back(Query(self._read, quorum, REQUEST_S_MAX), self._show)
            return
        try:
            found = self._read(store)
        except StoreError as error:
            self._show(None, error)
        else:
            self._show(found, None)

    def _read(self, store: Store) -> tuple[int, Node] | None:
        """The revision of the store, and the node; None if it is too large to be read at once."""
        item = store.live.get(self.path.encode())
        if item is not None and self.path != "/":
            return store.revision, tree.file_node(self.path, item)
        recursive = self.form.flag("recursive")
        if tree.is_large(store, self.path, recursive):
            return None
        return store.revision, tree.get(store, self.path, recursive, self.form.flag("sorted"))

    def _show(self, found: tuple[int, Node] | None, error: BaseException | None) -> None:
        self.keys.count("gets", error)
        if error is not None:
            self.fail(error)
        elif found is None or (found[1].nodes and is_large(found[1])):
            self.backend.large_reads.add(LargeListing(self, self.path, self.form.flag("recursive"), found))
        else:
            revision, node = found
            body = convert.get_body(node, self.keys.log_time_ms)
            self.request.answer_with(200, self.keys.head(revision), body)


class _WatchRequest:
    """A long poll or a stream; ends when the client goes."""

    def __init__(self, keys: KeysRequest, recursive: bool, stream: bool, index: int) -> None:
        self._keys = keys
        self._backend = keys.backend
        self._request = keys.request
        self._recursive = recursive
        self._stream = stream
        self._index = index
        low, end = convert.watch_range(keys.path, recursive)
        self._subscription = WatchSubscription(keys.backend, low, end, index, self)
        self._begun = False

    def start(self) -> None:
        self._request.on_close = self._subscription.close
        self._request.on_drain = self._subscription.resume
        self._subscription.open()

    def watching(self, revision: int) -> None:
        """The head goes out at once, with the index of this moment."""
        applied, term = self._backend.raft_position()
        self._begun = True
        self._request.begin(self._backend.v2_headers(revision, (applied, term)))

    def take(self, batch: Batch) -> bool:
        """A long poll ends with its first event."""
        for event in batch.events:
            for shown in batch.once((event.revision, self._keys.path, self._recursive), partial(self._show, event)):
                if not self._request.chunk(shown) or not self._stream:
                    self._request.end()
                    self._subscription.close()
                    return False
        return not self._request.full

    def _show(self, event: Event) -> list[bytes]:
        shown = convert.watch_events(event, self._keys.path, self._recursive, self._backend.log_time_ms())
        return [convert.dumps(one) for one in shown]

    def lost(self, error: BaseException) -> None:
        """End the watch with its error, usually that the history was compacted."""
        if code_of(error) != "compacted":
            if self._begun:
                self._request.end()
            else:
                self._keys.fail(error)
            return
        store = self._backend.store()
        cause = f"the requested history has been cleared [{store.compacted + 1}/{self._subscription.next}]"
        if not self._begun:
            self._keys.refuse(401, cause, store.revision)
            return
        self._request.chunk(convert.dumps(convert.error_json(401, cause, store.revision)))
        self._request.end()
