"""Asks the person who has created a cluster whether its machines may install security updates."""

from __future__ import annotations

import click

from actors.operator.verbs import machine as machine_verbs
from actors.operator.verbs import release as release_verbs
from argosy.control.seen import Seen
from argosy_core.rules.updates import policy

from ..output import show
from ..session import ClientSession, warn

#: The window that the question suggests.
WINDOW = "Sun 03:00 UTC for 3h"
_QUESTION = "Install the distribution's security updates automatically? Machines then reboot, one at a time, if needed"


def offer(session: ClientSession) -> None:
    """Ask, unless the updates are enabled already, and enable them in the window that the person chooses."""
    if session.fetch(machine_verbs.UPDATES.query()).enabled:
        return
    window = _ask_for_window()
    if not window:
        warn("security updates stay disabled; 'argosy machine updates enable' enables them later")
        return
    outages = session.fetch(machine_verbs.OUTAGES.query(all=True, is_automatic=True))
    session.agreed[release_verbs.POLICY.name] = Seen.of(machine_verbs.UPDATES(), {"enabled": False})
    session.fetch(release_verbs.POLICY.query(policy={"security_updates": True, "windows": [window]}))
    warn(show.cell(f"security updates are enabled for {window}; 'argosy machine updates' shows or changes that"))
    for outage in outages:
        warn(show.cell(outage))


def _ask_for_window() -> str:
    """Return when the machines may update and reboot, or an empty string if they may not."""
    try:
        if not click.confirm(_QUESTION, default=True, err=True):
            return ""
        window: str = click.prompt("When may they update and reboot?", WINDOW, value_proc=_checked, err=True)
    except click.Abort:  # The cluster is ready, so the command has not failed.
        click.echo(err=True)
        return ""
    return window


def _checked(window: str) -> str:
    """Return a valid window. The error for any other makes click repeat the question."""
    try:
        policy.window(window)
    except ValueError as error:
        raise click.BadParameter(str(error)) from None
    return window
