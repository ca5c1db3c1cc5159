"""Clients that read and write a few keys over gRPC, and record each call."""

from __future__ import annotations

import random
import time
from itertools import count
from typing import Any

from ...histories.records import Call, Delete, Get, History, Keys, Operation, Pair, Put, Result, Revoke
from ..members import Members
from .connection import Connection, StatusError

KEYS = 6
#: Seconds that a call may wait.  Short ones leave writes whose outcome is unknown.
TIMEOUTS_S = (0.3, 1.0, 1.0, 3.0)
_LEASE_TTL_S = 3600
#: Errors that a fault may cause.  All of them count as unknown outcomes.
_UNAVAILABLE = ("no leader", "timed out", "leader changed", "too many requests", "not available", "deadline exceeded")


def pair_of(message: Any) -> Pair:
    return Pair(*(getattr(message, field) for field in Pair._fields))


def range_of(keys: Keys) -> dict[str, bytes]:
    return {"key": keys.start, "range_end": keys.end}


def all_keys(prefix: bytes) -> Keys:
    return Keys(prefix, prefix + b"\xff")


class Reader:
    """Reads from one member, also while that one is cut off."""

    def __init__(self, name: str, members: Members, number: int, history: History, prefix: bytes) -> None:
        self.name = name
        #: the revision in its latest answer
        self.revision = 0
        self._members = members
        self._number = number
        self._history = history
        self._prefix = prefix
        self._random = random.Random()
        self._connection: Connection | None = None
        self._seen: dict[bytes, int] = {}

    def step(self) -> None:
        kind = self._random.choice(("linearizable", "linearizable", "serializable", "past"))
        past = max(0, self.revision - self._random.randrange(30)) if kind == "past" else 0
        self.perform(Call(self.name, (Get(self._keys(), past),), is_serializable=kind == "serializable"))

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def perform(self, call: Call) -> Call:
        """Send a call, and record it unless it certainly had no effect."""
        service, method, request = _request(call)
        call.called = time.monotonic()
        if not self._connect():
            return call
        try:
            response = self._ask(service, method, request)
        except StatusError as error:
            past = request.get("revision", 0)
            assert "compacted" in str(error) and 0 < past < self._history.compaction, f"{call}: {error}"
            return call
        if response is not None:
            _take(call, response)
            call.returned = time.monotonic()
            self.revision = call.revision
            self._seen |= {pair.key: pair.mod_revision for result in call.results for pair in result or ()}
        self._history.calls.append(call)
        return call

    def _connect(self) -> bool:
        try:
            self._connection = self._connection or Connection(self._members, self._number, max(TIMEOUTS_S))
        except OSError:
            return False
        return True

    def _ask(self, service: str, method: str, request: dict[str, Any]) -> Any:
        """The response; None if the outcome is unknown."""
        assert self._connection is not None
        try:
            return self._connection.call(service, method, request, self._random.choice(TIMEOUTS_S))
        except OSError:
            self.close()
        except StatusError as error:
            if not any(text in str(error) for text in _UNAVAILABLE):
                raise
        return None

    def _key(self) -> bytes:
        return b"%b%d" % (self._prefix, self._random.randrange(KEYS))

    def _keys(self) -> Keys:
        return self._random.choice((Keys(self._key()), all_keys(self._prefix)))


class Writer(Reader):
    """Also puts, deletes, runs transactions on several keys, and revokes leases."""

    def __init__(self, name: str, members: Members, number: int, history: History, prefix: bytes) -> None:
        super().__init__(name, members, number, history, prefix)
        self._values = (f"{name}-{n}".encode() for n in count())
        self._lease = 0

    def step(self) -> None:
        actions = {super().step: 3, self._put: 6, self._swap: 4, self._transact: 4, self._delete: 2, self._lease_end: 1}
        self._random.choices(list(actions), list(actions.values()))[0]()

    def put(self, key: bytes) -> Call:
        return self.perform(Call(self.name, (self._new(key),)))

    def _new(self, key: bytes) -> Put:
        return Put(key, next(self._values), self._random.choice((0, self._lease)))

    def _put(self) -> None:
        self.put(self._key())

    def _swap(self) -> None:
        key = self._key()
        change = self._random.choice((self._new(key), self._new(key), Delete(Keys(key))))
        self.perform(Call(self.name, (change,), guard=(key, self._seen.pop(key, 0))))

    def _transact(self) -> None:
        first, second, deleted, read = (b"%b%d" % (self._prefix, n) for n in self._random.sample(range(KEYS), 4))
        self.perform(Call(self.name, (self._new(first), Delete(Keys(deleted)), Get(Keys(read)), self._new(second))))

    def _delete(self) -> None:
        self.perform(Call(self.name, (Delete(self._keys()),)))

    def _lease_end(self) -> None:
        """Revoke its lease, and get another."""
        lease, self._lease = self._lease, 0
        if lease:
            self.perform(Call(self.name, (Revoke(lease),)))
        if self._connect() and (granted := self._ask("Lease", "LeaseGrant", {"TTL": _LEASE_TTL_S})) is not None:
            self._lease = granted.ID

    def compact(self, revision: int) -> None:
        if revision > self._history.compaction and self._connect():
            self._history.compaction = revision
            self._ask("KV", "Compact", {"revision": revision})


def _request(call: Call) -> tuple[str, str, dict[str, Any]]:
    """Service, method and message."""
    match call.guard, call.operations:
        case None, [Revoke(lease)]:
            return "Lease", "LeaseRevoke", {"ID": lease}
        case None, [operation]:
            method, _, request = _operation(operation)
            return "KV", method, request | ({"serializable": True} if call.is_serializable else {})
    request = {
        name: [{field: message} for _, field, message in map(_operation, call.branch(succeeded))]
        for name, succeeded in (("success", True), ("failure", False))
    }
    if call.guard is not None:
        request["compare"] = [{"key": call.guard[0], "target": 2, "mod_revision": call.guard[1]}]
    return "KV", "Txn", request


def _operation(operation: Operation) -> tuple[str, str, dict[str, Any]]:
    """Its method, its field in a transaction, and its message."""
    match operation:
        case Get(keys, revision):
            return "Range", "request_range", {**range_of(keys), "revision": revision}
        case Put(key, value, lease):
            return "Put", "request_put", {"key": key, "value": value, "lease": lease, "prev_kv": True}
        case Delete(keys):
            return "DeleteRange", "request_delete_range", {**range_of(keys), "prev_kv": True}
    raise AssertionError(f"{operation} cannot be part of a transaction")


def _take(call: Call, response: Any) -> None:
    call.revision = response.header.revision
    parts = [response]
    if response.DESCRIPTOR.name == "TxnResponse":
        call.succeeded = response.succeeded
        parts = [part.ListFields()[0][1] for part in response.responses]
    call.results = tuple(map(_result, call.branch(call.succeeded), parts, strict=False))


def _result(operation: Operation, response: Any) -> Result:
    match operation:
        case Get():
            assert response.count == len(response.kvs), response
            return tuple(map(pair_of, response.kvs))
        case Put():
            return (pair_of(response.prev_kv),) if response.HasField("prev_kv") else ()
        case Delete():
            assert response.deleted == len(response.prev_kvs), response
            return tuple(map(pair_of, response.prev_kvs))
    return None
