"""Renewals that wait for the stand-in, and their way to a voter."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from transport.router import first_number

from . import frames
from .frames import Answer, Request, Send, Ttls

#: Seconds after which a renewal that is not confirmed is forgotten; its machine has sent the next one.
ANSWER_S = 2.0
#: Leases in one request, so that the stand-in of the leader reads it, and this one the answer.
REQUEST_LEASES_MAX = 500


class Renewal(NamedTuple):
    """Leases to renew, and what to do once that is done."""

    leases: list[int]
    done: Callable[[Ttls], None]


class _Asked(NamedTuple):
    voter: str
    at: float
    renewals: list[Renewal]


class Forwarder:
    """Asks a voter to renew leases."""

    def __init__(self, send: Send, now: float) -> None:
        self._send = send
        self._number = -first_number(now)  # counts down: the router's numbers are positive
        self._asked: dict[int, _Asked] = {}

    def ask(self, voter: str, path: str, renewals: list[Renewal], now: float) -> None:
        """Send renewals of one lease each to an actor of a voter."""
        self._asked = {number: asked for number, asked in self._asked.items() if now - asked.at < ANSWER_S}
        for start in range(0, len(renewals), REQUEST_LEASES_MAX):
            part = renewals[start : start + REQUEST_LEASES_MAX]
            self._number -= 1
            self._asked[self._number] = _Asked(voter, now, part)
            leases = list(dict.fromkeys(lease for renewal in part for lease in renewal.leases))
            self._send(voter, frames.of_request(Request(path, self._number, leases), ANSWER_S))

    def answered(self, voter: str, answer: Answer) -> None:
        """Pass an answer on, if this voter was asked for it."""
        asked = self._asked.get(answer.number)
        if asked is None or asked.voter != voter:
            return
        del self._asked[answer.number]
        for renewal in asked.renewals:
            renewal.done({str(lease): answer.ttls.get(str(lease), 0) for lease in renewal.leases})
