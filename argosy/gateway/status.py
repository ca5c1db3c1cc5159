"""``/health`` and ``/version``, as etcd answers them."""

from __future__ import annotations

from collections.abc import Callable
from urllib.parse import parse_qs

from actors.replica.messages import CORRUPT, Query, ReplicaStatus, Status
from actors.replica.state import Replica
from kernel.address import Address

from .http.request import Request
from .v2.convert import dumps

#: Clients switch features on by it; see docs/decisions/etcd-api.md#the-reported-version before you change it.
ETCD_VERSION = {"etcdserver": "3.5.33", "etcdcluster": "3.5.0"}
CORS = {
    "Access-Control-Allow-Headers": "accept, content-type, authorization",
    "Access-Control-Allow-Methods": "POST, GET, OPTIONS, PUT, DELETE",
    "Access-Control-Allow-Origin": "*",
}
TEXT = "text/plain; charset=utf-8"
#: Seconds a health check waits for a quorum.
HEALTH_S_MAX = 2.0
#: In the query of ``/health``: only the store counts, not the problems of the machine that answers.
EXCLUDE_MACHINE = "exclude=MACHINE"
#: It has no details, because ``/health`` needs no authentication.
_CANNOT_WRITE = b'{"health":"false","reason":"this machine cannot write; see argosy machine list"}'


def check_store(peer: Address, then: Callable[[bool], None]) -> None:
    """``then(is_healthy)``: whether a quorum confirms a read, and the store is within its quota."""
    find_fault(peer, "", lambda reason: then(not reason))


def find_fault(peer: Address, query: str, then: Callable[[str], None]) -> None:
    """``then(reason)``, which is empty for a healthy store.  ``query`` may have ``exclude`` and ``serializable``."""
    options = parse_qs(query)
    excluded = options.get("exclude", [])
    replica: Replica = peer.view

    def is_full(size: int) -> bool:
        return size > replica.settings.quota_bytes and "NOSPACE" not in excluded

    def has_status(status: ReplicaStatus, error: BaseException | None) -> None:
        if error is not None:
            then("RAFT NO LEADER")
        elif status.quarantine and "CORRUPT" not in excluded:
            then("ALARM CORRUPT")
        else:
            then("ALARM NOSPACE" if is_full(status.bytes) else "")

    def has_read(size: int, error: BaseException | None) -> None:
        if error is not None:
            then("ALARM CORRUPT" if getattr(error, "code", "") == CORRUPT else "RAFT NO LEADER")
        else:
            then("ALARM NOSPACE" if is_full(size) else "")

    if options.get("serializable") == ["true"]:
        peer.ask_back(Status(), has_status)
    else:
        peer.ask_back(Query(lambda store: store.size, True, HEALTH_S_MAX), has_read)


def includes_machine(request: Request) -> bool:
    """Whether a request for ``/health`` asks about this machine as well as the store."""
    return EXCLUDE_MACHINE not in request.query.split("&")


def serve_health(peer: Address, request: Request, headers: dict[str, str]) -> None:
    """Report the health of the store."""

    def answer(reason: str) -> None:
        if reason:
            request.answer(503, b'{"health":"false","reason":"%b"}' % reason.encode(), TEXT, headers)
        else:
            request.answer(200, b'{"health":"true"}', TEXT, headers)

    find_fault(peer, request.query, answer)


def answer_cannot_write(request: Request) -> None:
    """Report that this machine is unhealthy."""
    request.answer(503, _CANNOT_WRITE, TEXT, CORS)


def answer_version(request: Request, headers: dict[str, str] = CORS) -> None:
    """Report the version of etcd whose APIs are served."""
    request.answer(200, dumps(ETCD_VERSION)[:-1], headers=headers)
