"""Tries health checks in a service's running container, so that only one that gets a real answer is suggested."""

from __future__ import annotations

import time
from http import HTTPStatus
from typing import NamedTuple

from msgspec.structs import replace

from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.apps import service
from actors.operator.verbs.apps.service import Replica
from argosy_core.rules.apps.rehearsals.comparison import Subject
from argosy_core.rules.troubles.applications import overrides

from ..apps.containers import exchange_with
from ..session import ClientSession

#: Seconds that one check may take.
_TRIAL_S = 10.0
#: Seconds for which a machine holds back its answer.
_POLL_S = 2.0
#: The bytes of a check's output that are kept.
_OUTPUT_MAX = 65_536
#: The exit statuses of a program that does not exist, or cannot be executed.
_CANNOT_RUN = (126, 127)


class _Trial(NamedTuple):
    status: int | None  # None if it has not ended in time
    output: bytes


def health_check_for(session: ClientSession, subject: Subject, replica: Replica, replaces: bool = False) -> list[str]:
    """Return the lines of the best check that passes, or none if the service seems to be unwell.

    A site's check must get the same status as a request to the address that the ingress uses.  ``replaces`` says that
    the service has a weak check, whose timings are kept.  Raises the errors of a command.
    """
    expected = None
    if subject.requests:
        statuses = subject.seen.statuses if subject.seen is not None else {}
        expected = statuses.get(overrides.front_page(subject.requests).route)
        if expected is None or expected >= HTTPStatus.INTERNAL_SERVER_ERROR:
            return []
    is_redirect = expected is not None and expected // 100 == 3
    ports = [int(port.removesuffix("/tcp")) for port in subject.ports if port.endswith("/tcp")]
    has_failed = False
    for test in overrides.candidates(ports, subject.requests):
        if has_failed and overrides.only_connects(test):
            break  # It would hide what the server's own client has found.
        if is_redirect and overrides.follows_redirects(test):
            has_failed = True
            continue
        trial = _run(session, replica, overrides.argv_of(test))
        if trial.status is None:
            return []
        if trial.status == 0 and expected in (None, overrides.status_in(trial.output)):
            return overrides.health_check(test, keeps_timings=replaces)
        has_failed |= trial.status not in _CANNOT_RUN
    return [] if has_failed or replaces else list(overrides.NO_CHECK)


def _run(session: ClientSession, replica: Replica, argv: tuple[str, ...]) -> _Trial:
    about = exchange_with(replica, session.try_call(service.EXEC(replica.unit, replica.machine, None, argv)))
    request = replace(about, wait=_POLL_S, is_over=True)
    deadline = time.monotonic() + _TRIAL_S
    output = b""
    while time.monotonic() < deadline:
        news = session.try_call(unit_verbs.EXCHANGE.of(request), _POLL_S + session.timeout)
        request = replace(request, is_over=False)
        output = b"".join([output, *(data for _, data in news["output"])])[:_OUTPUT_MAX]
        if news["code"] is not None:
            return _Trial(news["code"], output)
    session.try_call(unit_verbs.EXCHANGE.of(replace(about, closes=True)))
    return _Trial(None, output)
