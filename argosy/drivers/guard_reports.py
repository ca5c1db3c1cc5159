"""Sends the container guard's findings to the voters; see :mod:`kernel.ports.guard_reports`.

The guard's own thread sends them, so they cease if it hangs.  It never waits here: the sockets do not block, and
another thread reads the file in which the host process leaves the addresses.  Standard library only.
"""

from __future__ import annotations

import errno
import json
import math
import os
import socket
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass

from kernel.ports.guard_reports import CALM_REPORT_S, URGENT_REPORT_S, Finding, encode

from .fence import boottime
from .machine.errand import Errand

#: Beside the lease file: the token, and the IP addresses and ports of the voters.
CONTACTS_FILE = "guard.contacts"
#: Seconds between two reads of that file.
_READ_S = 2.0
#: Seconds after which a report that a voter has not confirmed is given up.
_CONFIRM_S = 3.0

_Address = tuple[str, int]


class Findings:
    """Decides what the guard reports, and when.  Pure."""

    def __init__(self) -> None:
        self.finding = Finding.NONE
        self._expected: set[str] = set()
        self._reported_at = -math.inf

    def report_again(self) -> None:
        """The voters or the token have changed."""
        self._reported_at = -math.inf

    def is_due(self, now: float, refused: Mapping[str, bool], has_lease: bool) -> bool:
        """Update the finding; returns whether it must be reported now.

        ``refused``: for each running container that follows its storage, whether its traffic is refused.
        """
        before = self.finding
        self._expected = set(refused) if has_lease else self._expected.union(refused)
        if not self._expected:
            self.finding = Finding.NONE
        elif any(refused.get(container, True) for container in self._expected):
            self.finding = Finding.DOWN
        else:
            self.finding = Finding.SERVING
        pause_s = CALM_REPORT_S if has_lease else URGENT_REPORT_S
        if self.finding is before and (before is Finding.NONE or now < self._reported_at + pause_s):
            return False
        self._reported_at = now
        return True


@dataclass(slots=True)
class _Delivery:
    """One report on its way to one voter, which confirms it by closing the connection."""

    address: _Address
    connection: socket.socket
    began: float
    is_sent: bool = False


class Reporter:
    """Reports to all voters, because any of them may lead next.  ``folder`` has the lease file."""

    def __init__(self, folder: str) -> None:
        self._path = os.path.join(folder, CONTACTS_FILE)
        self._findings = Findings()
        self._contacts: tuple[str, tuple[_Address, ...]] = ("", ())
        self._told: tuple[str, tuple[_Address, ...]] = self._contacts
        self._reading = Errand(self._read_contacts)
        self._read_at = -math.inf
        self._deliveries: list[_Delivery] = []

    def step(self, refused: Mapping[str, bool], has_lease: bool) -> None:
        """Do what is due; call it several times a second.  The arguments are those of :meth:`Findings.is_due`."""
        now = boottime()
        contacts = self._contacts
        if refused and now - self._read_at >= _READ_S:
            self._read_at = now
            self._reading.run()
        if contacts != self._told:
            self._told = contacts
            self._findings.report_again()
        token, voters = contacts
        if self._findings.is_due(now, refused, has_lease):
            slow = {delivery.address for delivery in self._deliveries if delivery.is_sent}
            for address in voters:
                if address not in slow:  # the queue of a stalled voter must keep room for the leader's knocks
                    self._connect(address, now)
        line = encode(token, self._findings.finding)
        for delivery in list(self._deliveries):
            if _advance(delivery, line) or now - delivery.began >= _CONFIRM_S:
                self._deliveries.remove(delivery)
                delivery.connection.close()

    def _connect(self, address: _Address, now: float) -> None:
        with suppress(OSError):  # the next report tries again
            connection = socket.socket(socket.AF_INET6 if ":" in address[0] else socket.AF_INET)
            self._deliveries.append(_Delivery(address, connection, now))
            connection.setblocking(False)
            connection.connect_ex(address)

    def _read_contacts(self) -> None:
        with suppress(ValueError, KeyError, TypeError), open(self._path, "rb") as file:
            found = json.load(file)
            self._contacts = str(found["token"]), tuple((str(host), int(port)) for host, port in found["voters"])


def _advance(delivery: _Delivery, line: bytes) -> bool:
    """Send the report once the connection is established; returns whether the delivery is over."""
    try:
        if not delivery.is_sent:
            delivery.connection.send(line, socket.MSG_NOSIGNAL)
            delivery.is_sent = True
        delivery.connection.recv(1)
    except OSError as error:
        return error.errno != errno.EAGAIN
    return True
