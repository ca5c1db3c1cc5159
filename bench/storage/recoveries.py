"""The loss of the first of two servers, or of two of three at once, under a client that writes to PostgreSQL."""

from __future__ import annotations

import os
import tempfile
import time
from pathlib import Path

from fleet.rebuild.records import CONFIRMATION
from tests.real.network import site as sites
from tests.real.recovery import takeover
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


def first_of_two(lab: Lab) -> list[Row]:
    """The first of two servers loses power, and the guide is followed on the second."""
    lab.need("restic")
    if reason := sites.missing():
        raise MissingError(reason)
    lab.unshare()
    lab.say("starting two servers with PostgreSQL")
    folder = Path(tempfile.mkdtemp(dir=lab.folder))
    with servers(folder / "site", 2) as site:
        book = takeover.install_on_pair(site, folder)
        saved = set(book.acknowledged)
        with book.under_writes():
            site.lose(1)
        later = book.acknowledged - saved
        began = time.monotonic()
        output = takeover.follow_guide(book)
        book.write()
        answer_s = time.monotonic() - began
        lost = book.lost()
    lab.say(output)
    commands = len(takeover.guide_commands())
    age = takeover.BACKUP_AGE.search(output)
    return [
        Row(
            "the first of two servers is lost, and the guide is followed on the second",
            f"the URL answers after {commands} commands and {answer_s:.0f} s; lost: {len(lost & saved)} of "
            f"{len(saved)} writes from before the backup, and {len(lost & later)} of {len(later)} later ones",
            goal="at most six commands; only what came after the last backup is lost, whose age is said beforehand",
            met=commands <= takeover.COMMANDS_MAX and lost <= later and age is not None,
            note=f"announced age of the backup: {age[1] if age else 'none'}; load {os.getloadavg()[0]:.1f}",
            data={"s": {"until the URL answers": [answer_s]}},
        )
    ]
