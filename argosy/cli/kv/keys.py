"""Keys of the store, for `kv render` and `kv watch-exec`: through a unit's HTTP API, or an administrator's session."""

from __future__ import annotations

import http.client
import json
import os
import ssl
from dataclasses import dataclass
from typing import Any, Protocol
from urllib.parse import quote, urlsplit

from actors.operator.command import Command
from actors.operator.verbs import kv as kv_verbs
from kernel.util.tls_trust import client_context
from transport import tls
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError
lazy from transport import ca

from ..session import USAGE, ClientSession, die, warn

#: Seconds that a long poll waits for changes, and that any other request may take.
POLL_S = 20.0
ANSWER_S = 10.0
#: Seconds before a failed request is retried.
RETRY_S = 0.3
#: etcd's error for a revision whose history is gone.
_CLEARED = 401
#: etcd's error for keys that the caller may not use.
_REFUSED = 110


class SourceError(Exception):
    """The store did not answer; the request is retried, unless that cannot help (``is_final``)."""

    def __init__(self, text: str, is_final: bool = False) -> None:
        super().__init__(text)
        self.is_final = is_final


class ClosedKeysError(SourceError):
    """The store has refused keys to this caller. They may open later, so the request is retried."""


class Refusals:
    """Tells the user of a refusal, and does not repeat that for each retry."""

    def __init__(self) -> None:
        self._last = ""

    def report(self, error: SourceError) -> None:
        """Warn if an error is a new refusal."""
        if isinstance(error, ClosedKeysError) and str(error) != self._last:
            self._last = str(error)
            warn(self._last)

    def forget(self) -> None:
        """Note that the keys were open, so that the next refusal is new."""
        self._last = ""


@dataclass(frozen=True, slots=True)
class KeyChange:
    """A key was written, or deleted (``value`` is None)."""

    key: str
    value: str | None
    revision: int


class KeySource(Protocol):
    """Reads and watches keys; both methods raise :class:`SourceError`."""

    def read(self, prefix: str) -> tuple[int, dict[str, str]]:
        """(revision, values by key) below a prefix."""

    def changes(self, key: str, prefix: bool, revision: int) -> tuple[int, list[KeyChange]]:
        """(last revision scanned, changes) from a revision on; waits :data:`POLL_S` for one."""


def keys_of(session: ClientSession) -> KeySource:
    """The keys of the cluster that a session is for."""
    return http_keys(session) if session.is_http else TransportKeys(session)


def http_keys(session: ClientSession) -> HttpKeys:
    """The keys at a session's HTTP endpoint.  With TLS, the system's and the context's authorities are trusted."""
    if not session.endpoint.startswith("https://"):
        return HttpKeys(session.endpoint)
    context = client_context()
    identity = session.identity()
    try:
        if identity is not None and ca.is_of_cluster(identity.certificate):  # an operator is not a user
            context.load_verify_locations(cadata=identity.authority.decode())
        elif identity is not None:
            tls.use(context, identity)
    except (ssl.SSLError, tls.IdentityError, ValueError) as error:
        die(f"the context's certificates cannot be used: {error}", USAGE)
    return HttpKeys(session.endpoint, context)


class HttpKeys:
    """Through etcd's v2 API, with the token of the unit that this runs in."""

    def __init__(self, endpoint: str, context: ssl.SSLContext | None = None) -> None:
        self._context = context
        parts = urlsplit(endpoint)
        self._address = (parts.hostname or "127.0.0.1", parts.port or 4001)
        token = os.environ.get("ARGOSY_TOKEN")
        self._headers = {"Authorization": f"Bearer {token}"} if token else {}

    def _get(self, key: str, query: str, timeout: float) -> tuple[int, dict[str, Any], int]:
        """(status, body, revision); raises ``TimeoutError``."""
        connection = http.client.HTTPConnection(*self._address, timeout=timeout)
        if self._context is not None:
            connection = http.client.HTTPSConnection(*self._address, timeout=timeout, context=self._context)
        try:
            connection.request("GET", f"/v2/keys{quote(key.rstrip('/'))}?{query}", headers=self._headers)
            reply = connection.getresponse()
            body = reply.read()
            return reply.status, json.loads(body) if body else {}, int(reply.headers.get("X-Etcd-Index", 0))
        except TimeoutError:
            raise
        except (OSError, http.client.HTTPException, ValueError) as error:
            raise SourceError(str(error) or type(error).__name__) from None
        finally:
            connection.close()

    def read(self, prefix: str) -> tuple[int, dict[str, str]]:
        """The revision, and the values below a prefix by key."""
        try:
            status, body, index = self._get(prefix, "recursive=true", ANSWER_S)
        except TimeoutError:
            raise SourceError(f"no answer within {ANSWER_S:g} s") from None
        if status == 404:
            return int(body.get("index", index)), {}
        if status != 200:
            raise _refusal(status, body)
        out: dict[str, str] = {}
        _flatten(body["node"], out)
        return index, out

    def changes(self, key: str, prefix: bool, revision: int) -> tuple[int, list[KeyChange]]:
        """The last revision scanned, and the changes from ``revision`` on."""
        query = f"wait=true&recursive={str(prefix).lower()}&waitIndex={revision}"
        try:
            status, body, index = self._get(key, query, POLL_S)
        except TimeoutError:
            return revision - 1, []
        # A watch that ends after it has begun has the status 200, and an error or nothing in its body.
        if body.get("errorCode") == _CLEARED:
            raise SourceError(f"changes from {revision} on were compacted; the store is at {index}", is_final=True)
        if "node" not in body:
            raise _refusal(status, body)
        node = body["node"]
        is_deleted = body["action"] in ("delete", "expire", "compareAndDelete")
        change = KeyChange(node["key"], None if is_deleted else node.get("value", ""), node["modifiedIndex"])
        return change.revision, [change]


def _refusal(status: int, body: dict[str, Any]) -> SourceError:
    if body.get("errorCode") == _REFUSED:
        return ClosedKeysError(body.get("cause") or body["message"])
    return SourceError(f"HTTP {status}: {body.get('cause') or body.get('message', '')}")


def _flatten(node: dict[str, Any], out: dict[str, str]) -> None:
    if not node.get("dir"):
        out[node["key"]] = node["value"]
    for child in node.get("nodes", ()):
        _flatten(child, out)


class TransportKeys:
    """Through a host's transport, as an administrator."""

    def __init__(self, session: ClientSession) -> None:
        self._session = session

    def _ask(self, command: Command, timeout: float) -> Any:
        try:
            return self._session.try_call(command, timeout)
        except (RemoteError, ClientTimeout, UnreachableError) as error:
            raise SourceError(str(error), getattr(error, "code", "") == "compacted") from None

    def read(self, prefix: str) -> tuple[int, dict[str, str]]:
        """The revision, and the values below a prefix by key."""
        answer = self._ask(kv_verbs.LIST(key=prefix), ANSWER_S)
        return answer["revision"], {item["key"]: item["value"] for item in answer["items"]}

    def changes(self, key: str, prefix: bool, revision: int) -> tuple[int, list[KeyChange]]:
        """The last revision scanned, and the changes from ``revision`` on."""
        answer = self._ask(kv_verbs.WATCH(key=key, prefix=prefix, revision=revision, wait=POLL_S), POLL_S + 5)
        changes = [
            KeyChange(event["key"], None if event["type"] == "delete" else event["value"] or "", event["mod_revision"])
            for event in answer["events"]
        ]
        return max(answer["revision"], revision - 1), changes
