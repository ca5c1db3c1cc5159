"""Continues the wait of a command whose host was lost.

See docs/decisions/command-line.md#one-loop-follows-long-operations.
"""

from __future__ import annotations

import time
from dataclasses import replace
from typing import Any

from actors.operator.command import Command
from actors.operator.first_versions import why_off
from actors.operator.verbs import app, app_service, machine, unit
from fleet.version import RESUMES_WAITS
from transport.client import ClientTimeout, UnansweredError, UnreachableError
from transport.errors import RemoteError

from .session import STATUS_S, ClientSession, is_transient

#: The verbs that begin an operation of the cluster and wait for it, and only wait if they get ``sent_s_ago``.
_VERBS = {
    verb.name
    for verb in (
        *(unit.START, unit.STOP, unit.LOAD, unit.UNLOAD, unit.RESTART, unit.RESTART_ROLLING),
        *(app.RESTART, app_service.START, app_service.RESTART, machine.DRAIN),
    )
}
#: Seconds before a failed attempt is repeated.
_RETRY_S = 0.3


def resume(session: ClientSession, command: Command, sent_at: float, seconds: float, loss: UnansweredError) -> Any:
    """Return the answer that the lost host would have given, or raise ``loss`` if no host can take its place.

    The command was sent at the monotonic time ``sent_at``, with a timeout of ``seconds``.
    """
    if command.verb not in _VERBS:
        raise loss
    is_patient = command.args.get("awaits_starts") or command.args.get("starts_within")
    began = time.monotonic() if is_patient else sent_at
    while _await_other_host(session, began + min(seconds, session.timeout)):
        ago_s = time.monotonic() - sent_at
        spent_s = 0.0 if is_patient else ago_s
        within = max(STATUS_S, command.args.get("within", session.timeout) - spent_s)
        waiting = replace(command, args=command.args | {"sent_s_ago": ago_s, "within": within})
        try:
            return session.try_call(waiting, max(2 * STATUS_S, seconds - spent_s))
        except UnreachableError:
            began = time.monotonic() if is_patient else sent_at
        except RemoteError as error:
            if error.code != "no_leader":
                raise
        time.sleep(_RETRY_S)
    raise loss


def _await_other_host(session: ClientSession, deadline: float) -> bool:
    """Return whether a host answers in time, and none is so old that it would execute the command again."""
    while time.monotonic() < deadline:
        try:
            return not why_off([RESUMES_WAITS], session.machines(raises=True))
        except (RemoteError, ClientTimeout, UnreachableError) as error:
            if not is_transient(error):
                break
        time.sleep(_RETRY_S)
    return False
