"""The record with which the ingress holds the requests of healthy routes while a service that they need moves.

The scheduler writes it when it takes the service's only instance off its machine, and ends it when the service is
back.  See docs/decisions/ingress.md#a-planned-move-pauses-the-routes-that-depend-on-it.
"""

from __future__ import annotations

from ..records import Record
from .records import INGRESS

#: :class:`Pause` by the unit that moves.  An ingress confirms it like a withdrawal, with its revision as the number.
PAUSES = INGRESS + b"pauses/"
#: Seconds that the requests in flight have to end, before the unit leaves the traffic.
IN_FLIGHT_S = 5.0


class Pause(Record, frozen=True):
    """New requests for some routes wait until a unit runs again."""

    service: str
    #: The id of the machine that the unit leaves, and the fence of its run there.
    machine: str
    fence: int
    #: When the pause began or ended, in seconds since 1970.
    since: float
    #: The routes of other services.  The requests for its own routes wait anyway, for lack of a server.
    routes: tuple[str, ...]
    #: The units and templates through which the routes depend on it.  Their checks may fail while it is away.
    clients: tuple[str, ...] = ()
    #: The service is back and ``routes`` is empty.  The machine keeps its ingress until the held requests are answered.
    has_resumed: bool = False
    #: The addresses from which the unit's requests come while it starts on its next machine.  Those are not held.
    exempt: tuple[str, ...] = ()
