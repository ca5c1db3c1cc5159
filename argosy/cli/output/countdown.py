"""Gives a person time to cancel a harmful command.

It counts down instead of asking, because a question would block the scripts that run in a terminal.
"""

from __future__ import annotations

import time

import click

from ..following import INTERRUPTED
from ..session import die

#: The seconds in which Ctrl-C still cancels the command.
COUNTDOWN_S = 5


def wait_for_cancel(action: str, if_canceled: str) -> None:
    """Count down to an action such as "deleting", and exit with the message ``if_canceled`` at Ctrl-C."""
    try:
        for left in range(COUNTDOWN_S, 0, -1):
            click.echo(f"\r{action} in {left} s; Ctrl-C cancels, and --yes skips this wait", nl=False, err=True)
            time.sleep(1)
    except KeyboardInterrupt:
        click.echo(err=True)
        die(if_canceled, INTERRUPTED)
    click.echo(err=True)
