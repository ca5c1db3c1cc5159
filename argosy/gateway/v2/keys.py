"""Handles requests to ``/v2/keys``."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from actors.replica.messages import Propose, Query, ReplicaError
from actors.replica.state import Replica
from argosy_core.store import commands, tree
from argosy_core.store.auth import READ, WRITE
from argosy_core.store.commands import Command
from argosy_core.store.keyspace import TREE_DEPTH_MAX, TREE_KEY_BYTES_MAX, in_tree
from argosy_core.store.locks import SEMAPHORES
from argosy_core.store.records import Node
from argosy_core.store.store import OWN_PREFIX, Event, Store, StoreError, prefix_end
from argosy_core.store.tree import TreeError
from kernel.address import Address
from kernel.errors import code_of

from ..auth.named_keys import NamedKeys
from ..auth.password_queue import CHECKS_PER_CLIENT_MAX
from ..auth.users import Access, basic
from ..backend import Backend
from ..http.request import Request
from ..policy import LOCKSMITH
from ..subscriptions import DENIED, Batch, WatchSubscription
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
        #: None unless the keys that units name are closed.
        self.named: NamedKeys | None = backend.named_keys if backend.policy.closes_named_keys else None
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
        elif self.named is not None and not self.replica().is_current:  # see Backend.must_catch_up
            _EarlyRequest(self, request).start()
        else:
            self.authorize(request)

    def authorize(self, request: Request) -> None:
        """Identify the user of a request if that is necessary, and run it."""
        if request.caller.placed is not None:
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


class _EarlyRequest:
    """A request that waits until this host's copy of the store has caught up after its start."""

    def __init__(self, keys: Keys, request: Request) -> None:
        self._keys = keys
        self._request = request
        self._is_gone = False

    def start(self) -> None:
        self._request.on_close = self._leave
        self._keys.peer.ask_back(Query(lambda store: None, False, REQUEST_S_MAX), self._proceed)

    def _leave(self) -> None:
        self._is_gone = True

    def _proceed(self, _: object, error: BaseException | None) -> None:
        if self._is_gone:
            return
        self._request.on_close = None
        if error is None:
            self._keys.authorize(self._request)
        else:
            KeysRequest(self._keys, self._request, is_open=False).fail(error)


class KeysRequest:
    """One request to ``/v2/keys``."""

    def __init__(self, keys: Keys, request: Request, is_open: bool) -> None:
        """``is_open``: whether the keys that no unit names may be used without a password or a token."""
        self.keys = keys
        self.backend = keys.backend
        self._is_open = is_open
        self.request = request
        self.path = ""
        self.form = _NO_FORM
        self._user: str | None = None
        self._counter = ""  # of a write, in COUNTERS

    def run(self, known: bool, user: str | None) -> None:
        """Answer the request; the arguments are the result of :func:`identify`."""
        request = self.request
        self._user = user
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
            if not known:
                raise FormError(110, REFUSED)
            if not self._is_open or self._is_near_named_keys(key):
                refusal = self._refusal(READ if reads else WRITE, key)
                if refusal:
                    raise FormError(110, refusal)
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

    def _is_near_named_keys(self, key: bytes) -> bool:
        """Whether a unit names a key that begins with this one."""
        named = self.keys.named
        return named is not None and named.has_prefix(key)

    def _refusal(self, what: str, key: bytes) -> str:
        """Why the caller may not make this request; empty if it may."""
        refusal = self._range_refusal(what, key, None)
        if refusal:
            return refusal
        below = key if key.endswith(b"/") else key + b"/"
        if self.form.flag("recursive"):
            return self._range_refusal(what, below, prefix_end(below))
        if what == READ or not self._is_limited_by_names():
            return ""
        if self.request.method == "POST":  # The new key's name is a number.
            return self._named_refusal(what, below + b"0", prefix_end(below + b"9"))
        if self.form.ttl_ms() is not None:  # A directory that expires takes its keys with it.
            return self._named_refusal(what, below, prefix_end(below))
        return ""

    def _is_limited_by_names(self) -> bool:
        return self.keys.named is not None and self.backend.policy.is_limited(self.request, self._user)

    def _range_refusal(self, what: str, key: bytes, end: bytes | None) -> str:
        policy = self.backend.policy
        if policy.allows(self.request, self._user, what, key, end):
            return ""
        return policy.denial(self.request, self._user, key, end) or REFUSED

    def _named_refusal(self, what: str, key: bytes, end: bytes | None) -> str:
        """The same for the named keys of a range, where etcd's roles ask for no permission."""
        for low, high in self.backend.named_keys.within(key, end):
            refusal = self._range_refusal(what, low, high)
            if refusal:
                return refusal
        return ""

    def _listing_refusal(self, directory: Node | None) -> str:
        """A listing shows the values of the directory's own keys. None stands for one that is still to be read."""
        if not self._is_near_named_keys(self.path.encode()) or not self._is_limited_by_names():
            return ""
        low, high = tree.bounds(self.path)
        refusal = self._named_refusal(READ, low, high)
        if not refusal or directory is None:
            return refusal
        for node in directory.nodes or ():
            refusal = "" if node.value is None else self._named_refusal(READ, node.path.encode(), None)
            if refusal:
                return refusal
        return ""

    def watch_check(self) -> Callable[[], str] | None:
        """Return a function that says why this request's watch must end, or None if it never has to."""
        refusal = partial(self._refusal, READ, self.path.encode())
        return self.backend.policy.watch_check(self.request, self._user, refusal)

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
        elif isinstance(error, StoreError) and error.code == DENIED:
            self.refuse(110, str(error), 0)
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
            return
        refusal = ""
        if found is None or found[1].nodes:
            refusal = self._listing_refusal(None if found is None else found[1])
        if refusal:
            self.refuse(110, refusal, 0)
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
        self._subscription.end_when(self._keys.watch_check())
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
                if code_of(error) == DENIED:
                    self._request.chunk(convert.dumps(convert.error_json(110, str(error), 0)))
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
