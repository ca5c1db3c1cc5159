"""Clients of kube-apiserver, whose requests are recorded as the calls and watches of etcd that they stand for.

The key of an object is its key in etcd, and its value is a mark that no other write has.
"""

from __future__ import annotations

import json
import random
import re
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPException, HTTPResponse
from itertools import count
from typing import Any
from urllib.parse import quote

from ...histories.records import Call, Delete, Event, Get, History, Keys, Pair, Put, Response, Watch
from ...waiting import wait_until
from ..histories.callers import all_keys
from ..histories.threads import Threads
from ..histories.watchers import Watcher
from ..members import Members
from .apiserver import ApiServer, Client, pod_template, revision_of

NAMESPACE = "load"
_PATH = f"/api/v1/namespaces/{NAMESPACE}/podtemplates"
_PREFIX = f"/registry/podtemplates/{NAMESPACE}/".encode()
_ALL = all_keys(_PREFIX)
_NAMES = [f"object-{number}" for number in range(12)]
#: Statuses that leave the outcome unknown, and those of writes whose precondition has failed.
_UNAVAILABLE, _REFUSED = (429, 500, 503, 504), (404, 409)
_TIMEOUTS = ("300ms", "1s", "3s")
_MARK = re.compile(rb"<[a-z0-9-]+>")


def _pair(document: dict[str, Any]) -> Pair:
    metadata = document["metadata"]
    return Pair(_PREFIX + metadata["name"].encode(), metadata["annotations"]["mark"].encode(), revision_of(document))


def _stored_pair(message: Any) -> Pair:
    """The same from the protobuf that is stored."""
    mark = _MARK.search(message.value)
    assert mark is not None, message
    return Pair(message.key, mark[0], message.mod_revision)


class User:
    """Creates, reads, updates, deletes and lists objects.  Every write has a precondition."""

    def __init__(self, name: str, server: ApiServer, history: History) -> None:
        self._name = name
        self._client = Client(server)
        self._history = history
        self._random = random.Random()
        self._marks = (f"<{name}-{number}>" for number in count())

    def step(self) -> None:
        if self._random.random() < 0.2:
            self.list()
        else:
            self.change(self._random.choice(_NAMES))

    def close(self) -> None:
        self._client.close()

    def list(self) -> int:
        """A consistent list, whole or in pages; returns its revision, or 0 if it has failed."""
        call = Call(self._name, (Get(_ALL),), called=time.monotonic())
        limit, token, pages = self._random.choice((0, 4)), "", []
        while token or not pages:
            status, page = self._request("GET", f"{_PATH}?limit={limit}&continue={quote(token)}&")
            if status != 200:
                assert status in _UNAVAILABLE, page
                return 0
            pages.append(page)
            token = page["metadata"].get("continue", "")
        (call.revision,) = set(map(revision_of, pages))
        self._answered(call, tuple(_pair(item) for page in pages for item in page["items"]))
        return call.revision

    def change(self, name: str) -> int:
        """Read an object, and write it unless another has done so since; returns the revision of the write, or 0."""
        key, path = _PREFIX + name.encode(), f"{_PATH}/{name}?"
        read = Call(self._name, (Get(Keys(key)),), called=time.monotonic())
        status, found = self._request("GET", path)
        if status in _UNAVAILABLE:
            return 0
        self._answered(read, (_pair(found),) if status == 200 else ())
        revision, mark = revision_of(found) if status == 200 else 0, next(self._marks)
        call = Call(self._name, (Put(key, mark.encode()),), (key, revision), called=time.monotonic())
        if not revision:
            status, found = self._request("POST", f"{_PATH}?", pod_template(name, mark))
        elif self._random.random() < 0.75:
            status, found = self._request("PUT", path, pod_template(name, mark, revision))
        else:
            call.operations = (Delete(Keys(key)),)
            status, found = self._request("DELETE", path, {"preconditions": {"resourceVersion": str(revision)}})
        if status in _UNAVAILABLE:
            self._history.calls.append(call)
        elif status not in _REFUSED:
            call.revision = revision_of(found)
            self._answered(call, None)
        return call.revision

    def _request(self, method: str, target: str, body: Any = None) -> tuple[int, Any]:
        try:
            answer = self._client.request(method, f"{target}timeout={self._random.choice(_TIMEOUTS)}", body)
        except OSError, HTTPException:  # the server hangs up if the timeout ends while it responds
            self._client.close()
            return 504, None
        assert answer.status in (200, 201, *_REFUSED, *_UNAVAILABLE), f"{method} {target}: {answer.text}"
        return answer.status, answer.json()

    def _answered(self, call: Call, result: tuple[Pair, ...] | None) -> None:
        call.returned, call.results = time.monotonic(), (result,)
        self._history.calls.append(call)


class Informer:
    """Lists, watches from there and resumes, as a controller does.  After "410 Gone" it lists again."""

    def __init__(self, server: ApiServer, history: History) -> None:
        self._lister = User("informer", server, history)
        self._client = Client(server)
        self._history = history
        self._stream: HTTPResponse | None = None
        self._watch = Watch("informer", _ALL, 0)
        #: the revision up to which it has seen everything; 0 while it must list
        self.revision = 0

    def step(self) -> None:
        if not self.revision:
            self.revision = self._lister.list()
        elif self._stream is None:
            self._open()
        elif line := self._stream.readline():
            self._take(json.loads(line))
        else:
            self._stream = None

    def close(self) -> None:
        self._lister.close()
        self._client.close()
        self._stream = None

    def _open(self) -> None:
        """The server sends a bookmark two seconds before the timeout."""
        query = f"watch=true&allowWatchBookmarks=true&timeoutSeconds=3&resourceVersion={self.revision}"
        self._stream = self._client.send("GET", f"{_PATH}?{query}")
        if self._stream.status == 200:
            self._watch = Watch("informer", _ALL, self.revision + 1)
            self._history.watches.append(self._watch)
        else:
            self._failed(json.load(self._stream))

    def _take(self, event: dict[str, Any]) -> None:
        if event["type"] == "ERROR":
            self._failed(event["object"])
            return
        self.revision = revision_of(event["object"])
        if event["type"] == "BOOKMARK":
            self._watch.responses.append(Response(progress=self.revision))
        else:
            pair = _pair(event["object"])
            change = Event(self.revision, pair.key, None if event["type"] == "DELETED" else pair)
            self._watch.responses.append(Response((change,)))

    def _failed(self, status: dict[str, Any]) -> None:
        assert status["code"] in (410, *_UNAVAILABLE), status
        self.close()
        if status["code"] == 410:
            self.revision = 0


class Workload:
    """Users and informers.  A watch on the members themselves sees the writes that informers miss when they list."""

    def __init__(self, server: ApiServer, members: Members) -> None:
        self.history = History(has_versions=False)
        self._server = server
        self._members = members
        self._threads = Threads()

    def await_writes(self, count: int = 40) -> None:
        goal = self._writes() + count
        self._threads.wait_until(f"{count} more writes", lambda: self._writes() >= goal)

    def _writes(self) -> int:
        return sum(call.has_written for call in self.history.calls)

    @contextmanager
    def running(self) -> Iterator[Workload]:
        """Afterwards there is a last write and a last list, and all who watch catch up."""
        server, history = self._server, self.history
        with closing(Client(server)) as client:
            start = revision_of(client.ok("GET", client.namespace(NAMESPACE))) + 1
        witness = Watcher(self._members, history, [Watch("witness", _ALL, start, has_previous=True)], _stored_pair)
        informers = [Informer(server, history) for _ in range(2)]
        with self._threads.running([witness, *informers]), closing(User("last", server, history)) as user:
            with self._threads.running([User(f"user-{number}", server, history) for number in range(8)], 0.02):
                yield self
            last = wait_until("a last write", lambda: user.change(_NAMES[0]))
            wait_until("a last list", user.list)
            self._threads.wait_until("the informers", lambda: all(each.revision >= last for each in informers))
            self._threads.wait_until("the witness", lambda: witness.starts[0] > last)
