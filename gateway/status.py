"""``/health`` and ``/version``, as etcd answers them."""

from __future__ import annotations

from collections.abc import Callable

from actors.replica.messages import Query
from actors.replica.state import Replica
from kernel.address import Address

from .http.request import Request
from .v2.convert import dumps

#: Clients switch features on by it; see docs/decisions/40-etcd-version.md before you change it.
ETCD_VERSION = {"etcdserver": "3.5.33", "etcdcluster": "3.5.0"}
CORS = {
    "Access-Control-Allow-Headers": "accept, content-type, authorization",
    "Access-Control-Allow-Methods": "POST, GET, OPTIONS, PUT, DELETE",
    "Access-Control-Allow-Origin": "*",
}
#: Seconds a health check waits for a quorum.
HEALTH_S_MAX = 2.0
#: In the query of ``/health``: only the store counts, not the problems of the machine that answers.
EXCLUDE_MACHINE = "exclude=MACHINE"
#: It has no details, because ``/health`` needs no authentication.
_CANNOT_WRITE = b'{"health":"false","reason":"this machine cannot write; see argosy machine list"}'


def check_store(peer: Address, then: Callable[[bool], None]) -> None:
    """``then(is_healthy)``: whether a quorum confirms a read, and the store is within its quota."""
    replica: Replica = peer.view
    quota = replica.settings.quota_bytes
    query = Query(lambda store: store.size > quota, True, HEALTH_S_MAX)
    peer.ask_back(query, lambda is_full, error: then(error is None and not is_full))


def includes_machine(request: Request) -> bool:
    """Whether a request for ``/health`` asks about this machine as well as the store."""
    return EXCLUDE_MACHINE not in request.query.split("&")


def answer_health(request: Request, is_healthy: bool) -> None:
    """Report the health of the store."""
    status, body = (200, b'{"health":"true"}') if is_healthy else (503, b'{"health":"false"}')
    request.answer(status, body, "text/plain; charset=utf-8", CORS)


def answer_cannot_write(request: Request) -> None:
    """Report that this machine is unhealthy."""
    request.answer(503, _CANNOT_WRITE, "text/plain; charset=utf-8", CORS)


def answer_version(request: Request) -> None:
    """Report the version of etcd whose APIs are served."""
    request.answer(200, dumps(ETCD_VERSION)[:-1], headers=CORS)
