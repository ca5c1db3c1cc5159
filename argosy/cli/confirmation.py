"""Asks a person before a command, and ties the command to what the person was shown.

The session adds that to the next command of the given verb, and the cluster refuses the command if it has changed.
"""

from __future__ import annotations

import click

lazy from argosy.control.seen import Seen

from .output import show
from .session import FAILED, ClientSession, die
lazy from .output import countdown


def confirm(session: ClientSession, verb: str, seen: Seen, if_declined: str, question: str = "Continue?") -> None:
    """Exit with the message ``if_declined`` unless the person agrees to the next command of ``verb``."""
    if not agrees(question):
        die(if_declined, FAILED)
    session.agreed[verb] = seen


def count_down(session: ClientSession, verb: str, seen: Seen, action: str, if_canceled: str) -> None:
    """Like :func:`confirm`, but the person agrees by letting a countdown to ``action`` pass."""
    countdown.wait_for_cancel(action, if_canceled)
    session.agreed[verb] = seen


def agrees(question: str) -> bool:
    """Ask a question whose default answer is no.

    It ties no command: see ``tests/argosy/cli/test_confirmations.py``.
    """
    return click.confirm(show.cell(question), err=True)
