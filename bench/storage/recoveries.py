"""The loss of two of three machines at once, under a client that writes to PostgreSQL."""

from __future__ import annotations

import os
import tempfile
import time
from pathlib import Path

from argosy_core.rules.rebuild.records import CONFIRMATION
from tests.real.recovery.guestbook import Guestbook, servers
from tests.real.storage.site import missing

from ..lab import Lab, MissingError
from ..table import Row


def last_copy(lab: Lab) -> list[Row]:
    """The database's machine is among the lost.  The time runs from stopping the survivor's host to the next write."""
    lab.need("restic")
    if reason := missing():
        raise MissingError(reason)
    lab.unshare()
    lab.say("starting three machines with replicated storage and PostgreSQL")
    folder = Path(tempfile.mkdtemp(dir=lab.folder))
    with servers(folder / "site", 3) as site:
        book = Guestbook(site, folder)
        book.install(is_replicated=True, home=2)
        with book.under_writes():
            site.lose(2, 3)
        acknowledged = len(book.acknowledged)
        began = time.monotonic()
        site.stop_host(1)
        lab.say(book.recover("--last-copy", CONFIRMATION))
        command_s = time.monotonic() - began
        site.start(1)
        book.write()
        answer_s = time.monotonic() - began
        lost = len(book.lost())
    return [
        Row(
            "two of three machines are lost at once and for good, under writes to PostgreSQL",
            f"the URL answers after one command and {answer_s:.0f} s; {lost} of {acknowledged} writes lost",
            goal="one command, and no acknowledged write lost",
            met=not lost,
            note=f"'cluster recover --last-copy' ended after {command_s:.0f} s; load {os.getloadavg()[0]:.1f}",
            data={"s": {"until the URL answers": [answer_s], "the command": [command_s]}},
        )
    ]
