"""A cluster of etcd, through the JSON gateway of its v3 API.

Two threads make the requests, so that copies of keys do not hold up the log.  If an endpoint does not answer, or
its answer is not one of etcd's gateway, the next one is tried: a request may then be made twice, as the port allows.
"""

from __future__ import annotations

import base64
import binascii
import json
import logging
import re
import ssl
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException
from pathlib import Path
from typing import Any, NamedTuple

from kernel.errors import Grpc
from kernel.ports.protocols import Etcd, EtcdChange, EtcdError, EtcdPair, EtcdRange
from kernel.util.tls_trust import client_context

from .http_pool import HttpPool

logger = logging.getLogger("argosy.etcd")

#: Seconds to connect to an endpoint, and seconds that it has to answer.
CONNECT_S = 1.0
ANSWER_S = 2.0
#: Requests that are made at the same time.
_THREADS = 2
#: Answers after which a new token is needed.
_TOKEN_ENDED = ("invalid auth token", "auth: user name is empty", "revision of auth store is old")
#: Characters of an unexpected answer that an error quotes.
_QUOTED_MAX = 100
#: What to do about an answer that contains one of these strings.
_REMEDIES = {
    "CommonName of client": "use a store-certificate without a CommonName, and log in with store-user",
    "404 page not found": "start etcd with --enable-grpc-gateway",
    "database space exceeded": "run etcdctl compact, defrag and alarm disarm, and set --auto-compaction-retention",
}


class _EndpointError(Exception):
    """One endpoint cannot be used; another one may work."""


class EtcdAccess(NamedTuple):
    """The endpoints of an etcd cluster and the credentials for it; paths are empty without TLS or a user."""

    endpoints: tuple[str, ...]  # HOST:PORT
    authority: str = ""
    certificate: str = ""
    key: str = ""
    user: str = ""
    password_file: str = ""


class EtcdClient(Etcd):
    """Sends each request to the first endpoint that works, and logs in when necessary."""

    def __init__(self, access: EtcdAccess) -> None:
        self._access = access
        self._current = 0
        self._token = ""
        self._threads = ThreadPoolExecutor(_THREADS, "etcd")
        self._pool = HttpPool(CONNECT_S, ANSWER_S, self._tls_context if access.authority else None)

    def close(self) -> None:
        """Make no more requests."""
        self._threads.shutdown(wait=False, cancel_futures=True)
        self._pool.close()

    def _tls_context(self) -> ssl.SSLContext:
        context = client_context(self._access.authority)
        context.hostname_checks_common_name = False  # only subject alternative names count, as for etcd's own clients
        if self._access.certificate:  # without a password, OpenSSL would prompt for that of an encrypted key
            context.load_cert_chain(self._access.certificate, self._access.key or None, password="")
        return context

    # -- the port -----------------------------------------------------------------------------------

    def read(self, ranges: list[EtcdRange], done: Callable[[list[list[EtcdPair]] | None, Any], None]) -> None:
        steps = [{"requestRange": _range(wanted)} for wanted in ranges]

        def pairs(answer: dict[str, Any]) -> list[list[EtcdPair]]:
            return [list(map(_pair, step["response_range"].get("kvs", ()))) for step in answer["responses"]]

        self._call("kv/txn", {"success": steps}, pairs, done)

    def change(self, change: EtcdChange, done: Callable[[int | None, Any], None]) -> None:
        compares = [
            {"key": _base64(key), "target": "MOD", "result": "EQUAL", "modRevision": str(revision)}
            for key, revision in change.unchanged
        ]
        steps: list[dict[str, Any]] = [
            {"requestDeleteRange": {"key": _base64(key), "rangeEnd": _base64(end)}} for key, end in change.deletes
        ]
        steps += [
            {"requestPut": {"key": _base64(key), "value": _base64(value), "lease": str(lease)}}
            for key, value, lease in change.puts
        ]

        def revision(answer: dict[str, Any]) -> int:
            return int(answer["header"]["revision"]) if answer.get("succeeded") else 0

        self._call("kv/txn", {"compare": compares, "success": steps}, revision, done)

    def grant(self, seconds: int, done: Callable[[int | None, Any], None]) -> None:
        self._call("lease/grant", {"TTL": str(seconds)}, lambda answer: int(answer["ID"]), done)

    def keep_alive(self, lease: int, done: Callable[[bool | None, Any], None]) -> None:
        def is_alive(answer: dict[str, Any]) -> bool:
            return int(answer["result"].get("TTL", 0)) > 0

        self._call("lease/keepalive", {"ID": str(lease)}, is_alive, done)

    # -- requests -----------------------------------------------------------------------------------

    def _call[T](
        self,
        path: str,
        body: dict[str, Any],
        read: Callable[[dict[str, Any]], T],
        done: Callable[[T | None, Any], None],
    ) -> None:
        def work() -> None:
            try:
                answer = read(self._request(path, body))
            except EtcdError as error:
                done(None, error)
            except (LookupError, TypeError, ValueError, AttributeError, binascii.Error) as error:
                done(None, EtcdError(f"etcd's answer to {path} cannot be read: {error!r}"))
            else:
                done(answer, None)

        try:
            self._threads.submit(work)
        except RuntimeError:
            done(None, EtcdError("the connection to etcd is closed"))

    def _request(self, path: str, body: dict[str, Any]) -> dict[str, Any]:
        """The answer of the first endpoint that gives one, beginning with the one that answered last."""
        endpoints = self._access.endpoints
        start = self._current
        problems: dict[int, str] = {}
        for at in (*range(start, len(endpoints)), *range(start)):
            try:
                answer = self._request_at(endpoints[at], path, body)
            except _EndpointError as error:
                problems[at] = f"{endpoints[at]} {error}"
            else:
                self._current = at
                return answer
        raise EtcdError("no endpoint of etcd works: " + "; ".join(problems[at] for at in sorted(problems)))

    def _request_at(self, endpoint: str, path: str, body: dict[str, Any]) -> dict[str, Any]:
        if self._access.user and not self._token:
            self._token = self._log_in(endpoint)
        status, answer = self._post(endpoint, path, body)
        if status != 200 and self._access.user and any(text in str(answer) for text in _TOKEN_ENDED):
            self._token = self._log_in(endpoint)
            status, answer = self._post(endpoint, path, body)
        if status != 200:
            raise EtcdError(f"etcd refuses: {_reason(answer)}")
        return answer

    def _log_in(self, endpoint: str) -> str:
        try:
            password = Path(self._access.password_file).read_text().strip()
        except OSError as error:
            raise EtcdError(f"the password for etcd cannot be read: {error}") from None
        self._token = ""
        status, answer = self._post(endpoint, "auth/authenticate", {"name": self._access.user, "password": password})
        if status != 200:
            raise EtcdError(f"etcd refuses the user {self._access.user}: {_reason(answer)}")
        return str(answer["token"])

    def _post(self, endpoint: str, path: str, body: dict[str, Any]) -> tuple[int, dict[str, Any]]:
        """A result or a refusal of etcd; raises :class:`_EndpointError` for anything else."""
        headers = {"Authorization": self._token} if self._token else {}
        try:
            status, data = self._pool.post(endpoint, f"/v3/{path}", json.dumps(body).encode(), headers)
        except (HTTPException, OSError, UnicodeError) as error:  # the last one: not a valid host name
            raise _EndpointError(f"does not answer ({_cause(error)})") from None
        found = _from_gateway(status, data)
        if found is None:
            raise _EndpointError(f"answers HTTP {status}, not in etcd's JSON: {_quote(data)}")
        if status >= 500:  # for example, this member has no leader
            raise _EndpointError(f"answers HTTP {status}: {_reason(found)}")
        return status, found


def _from_gateway(status: int, data: bytes) -> dict[str, Any] | None:
    """An answer of etcd's gateway; None for any other, such as a proxy's."""
    try:
        found = json.loads(data)
    except ValueError, RecursionError:
        return None
    if not isinstance(found, dict):
        return None
    if status == 200:  # streams wrap their messages in "result"
        return found if "header" in found or "result" in found else None
    error = found["error"] if isinstance(found.get("error"), dict) else found  # and their errors in "error"
    code = error.get("code", error.get("grpc_code"))
    return error if isinstance(code, int) and code in list(Grpc) else None


def _cause(error: BaseException) -> str:
    """Why a request failed, as printable text that is the same for the same fault."""
    if isinstance(error, TimeoutError):
        return "timed out"
    return str(error) if isinstance(error, OSError) else repr(error)


def _with_remedy(text: str) -> str:
    return next((f"{text} ({remedy})" for symptom, remedy in _REMEDIES.items() if symptom in text), text)


def _quote(data: bytes) -> str:
    """The beginning of a page, as one line of printable text."""
    text = re.sub(r"<[^<>]*>", " ", data[:4096].decode(errors="replace"))
    line = "".join(filter(str.isprintable, " ".join(text.split())))
    return _with_remedy(f'"{line[:_QUOTED_MAX]}"')


def _reason(answer: dict[str, Any]) -> str:
    return _with_remedy(str(answer.get("message") or answer.get("error") or answer))


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def _range(wanted: EtcdRange) -> dict[str, Any]:
    out: dict[str, Any] = {"key": _base64(wanted.key), "limit": str(wanted.limit)}
    if wanted.end is not None:
        out["rangeEnd"] = _base64(wanted.end)
    if wanted.backwards:
        out |= {"sortOrder": "DESCEND", "sortTarget": "KEY"}
    return out


def _pair(found: dict[str, Any]) -> EtcdPair:
    value = base64.b64decode(found.get("value", ""))
    return EtcdPair(base64.b64decode(found["key"]), value, int(found["mod_revision"]))
