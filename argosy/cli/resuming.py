"""Turns a command whose host was lost into one that only waits, for another host.

The next host must change nothing, because a second order would restart a unit twice or postpone a deadline. It waits if
the store shows the effect of the first order, and fails otherwise.
"""

from __future__ import annotations

from dataclasses import replace

from actors.operator.command import Command
from actors.operator.verbs import machine, unit
from actors.operator.verbs.apps import app, service

#: The verbs that begin an operation of the cluster and wait for it, and only wait if they get ``sent_s_ago``.
_VERBS = {
    verb.name
    for verb in (
        *(unit.START, unit.STOP, unit.LOAD, unit.UNLOAD, unit.RESTART, unit.RESTART_ROLLING),
        *(app.RESTART, service.START, service.RESTART, machine.DRAIN),
    )
}


def can_resume(command: Command) -> bool:
    """Return whether another host can wait for the effect of a command."""
    return command.verb in _VERBS


def is_patient(command: Command) -> bool:
    """Return whether a command waits for as long as there is progress, so that the time spent does not count."""
    return bool(command.args.get("awaits_starts") or command.args.get("starts_within"))


def only_waiting(command: Command, sent_s_ago: float, within: float) -> Command:
    """Return the command that waits for the effect of one that was sent earlier."""
    return replace(command, args=command.args | {"sent_s_ago": sent_s_ago, "within": within})
