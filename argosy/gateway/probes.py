"""``/livez`` and ``/readyz``, with the checks, parameters and answers of etcd.

A member without a quorum is alive, because restarting it would not help; it is not ready.
"""

from __future__ import annotations

from collections.abc import Sequence
from urllib.parse import parse_qs

from actors.replica.messages import Query, ReplicaStatus, Status
from kernel.address import Address

from .http.request import Request
from .status import HEALTH_S_MAX, TEXT

_SERIALIZABLE = "serializable_read"
_LINEARIZABLE = "linearizable_read"
_CORRUPTION = "data_corruption"
_LEARNER = "non_learner"
_PROBES = {"/livez": (_SERIALIZABLE,), "/readyz": (_CORRUPTION, _SERIALIZABLE, _LINEARIZABLE, _LEARNER)}
#: The checks of each path; each check also has a path of its own.
CHECKS: dict[str, tuple[str, ...]] = {
    **_PROBES,
    **{f"{path}/{check}": (check,) for path, checks in _PROBES.items() for check in checks},
}


def serve_probe(peer: Address, request: Request, is_serving: bool = True) -> None:
    """Run the checks of the request's path; ``is_serving``: whether the ports for clients are open."""
    excluded = parse_qs(request.query).get("exclude", []) if request.path in _PROBES else []
    checks = [check for check in CHECKS[request.path] if check not in excluded]
    failures: dict[str, str] = {}

    def has_read(_: object, error: BaseException | None) -> None:
        if error is not None or not is_serving:
            failures[_LINEARIZABLE] = "no quorum has confirmed a read" if error else "clients are not served yet"
        answer_probe(request, checks, failures)

    def has_status(status: ReplicaStatus, error: BaseException | None) -> None:
        if error is not None:
            failures.update(dict.fromkeys(checks, "the store does not answer"))
        else:
            if status.quarantine:
                failures[_CORRUPTION] = "alarm activated: CORRUPT"
            if status.id not in status.voters:
                failures[_LEARNER] = "not supported for learner"
        if error is None and _LINEARIZABLE in checks:
            peer.ask_back(Query(lambda _: None, True, HEALTH_S_MAX), has_read)
        else:
            answer_probe(request, checks, failures)

    peer.ask_back(Status(), has_status)


def answer_probe(request: Request, checks: Sequence[str], failures: dict[str, str]) -> None:
    """Answer with a line for each check if one has failed, or if the query says ``verbose``."""
    lines = "".join(
        f"[-]{name} failed: {failures[name]}\n" if name in failures else f"[+]{name} ok\n" for name in checks
    )
    headers = {"X-Content-Type-Options": "nosniff"}
    if not failures.keys().isdisjoint(checks):
        request.answer(503, f"{lines}\n".encode(), TEXT, headers)
    else:
        is_verbose = "verbose" in parse_qs(request.query, keep_blank_values=True)
        request.answer(200, f"{lines if is_verbose else ''}ok\n".encode(), TEXT, headers)
