"""Finds the processes of PostgreSQL on this machine that serve certain connections. Everything here blocks.

Each connection has its own process, whose title names the client and the current command. Servers with threads show
nothing of the kind.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from ...units import listeners

#: For example ``postgres: shop shop 10.0.0.2(41234) ALTER TABLE``. Other states, such as ``idle``, are in lower case.
_TITLE = re.compile(r"postgres: (?!walsender ).* (?:(?P<address>\S+)\((?P<port>\d+)\)|\[local\])(?P<command> [A-Z])?")
_WAKEUPS = re.compile(r"^voluntary_ctxt_switches:\t(\d+)", re.MULTILINE)


class Backend(NamedTuple):
    """The process that serves one connection."""

    #: It is executing a statement, which includes waiting for a disk or a lock.
    is_busy: bool
    #: How often it has been woken, which each statement does at least once.
    wakeups: int


def serving(by_address: Mapping[str, str], by_peer: Mapping[str, str]) -> dict[str, Backend]:
    """Return the backends of connections, by the names of those.

    A TCP connection is given by its client's ``ADDRESS:PORT``, and a Unix one by the inode of its server's socket.
    """
    found = {}
    for pid, title in _titles() if by_address or by_peer else ():
        if title["address"]:
            name = by_address.get(f"{title['address']}:{title['port']}")
        else:
            held = by_peer.keys() - listeners.foreign(frozenset(by_peer), [pid]) if by_peer else set()
            name = next((by_peer[inode] for inode in held), None)
        if name is not None and (wakeups := _WAKEUPS.search(_read(pid, "status"))):
            found[name] = Backend(bool(title["command"]), int(wakeups[1]))
    return found


def _titles() -> Iterator[tuple[int, re.Match[str]]]:
    for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
        is_server = _read(pid, "comm") in ("postgres\n", "postmaster\n")
        if is_server and (title := _TITLE.match(_read(pid, "cmdline"))):
            yield pid, title


def _read(pid: int, name: str) -> str:
    with suppress(OSError):  # It has ended.
        return Path(f"/proc/{pid}/{name}").read_text(errors="replace")
    return ""
