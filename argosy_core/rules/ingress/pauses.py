"""The record with which the ingress holds the requests of healthy routes while a service that they need is away.

The scheduler writes it when it stops the service's only instance, for a move, a release, a restart or an operation on
its volume, and ends it when the service is back.

Three limits end a pause independently. Any leader ends the record when the hold is spent. Each ingress does the same
by its own clock, without a quorum. HAProxy drops a pause that its host does not renew.

The awaited service may call its own site while it starts, so its requests are not held. It is recognized by its
addresses, because exempting all containers would also exempt the visitors of every tunnel. A CDN or a NAT can hide
the address, so a failed start ends the pause too.

See docs/decisions/ingress.md#a-planned-stop-pauses-the-routes-that-need-it.
"""

from __future__ import annotations

from ..records import Record, StateRecord
from .records import INGRESS
lazy from ..withdrawal import DELAY_S

#: :class:`Pause` by the awaited unit.  An ingress confirms it like a withdrawal, with its revision as the number.
PAUSES = INGRESS + b"pauses/"
#: Seconds that the requests in flight have to end, before the unit leaves the traffic, unless routes have ``finish=``.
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
    #: ``routes`` is empty.  The machine keeps its ingress until the held requests are answered.
    has_resumed: bool = False
    #: The addresses from which the unit's requests come while it starts on its next machine.  Those are not held.
    exempt: tuple[str, ...] = ()
    #: The run that stops, if the unit keeps its placement.
    run: tuple[str, int] | None = None
    #: The ports on which that run has listened.
    ports: tuple[int, ...] = ()
    #: That run has served although it failed its check, so its successor may do so too.
    was_ailing: bool = False
    #: The routes that have resumed although the service is still away, so that their requests fail.
    failing: tuple[str, ...] = ()
    #: The hold has reached its limit, and does not begin again if the service crashes.
    is_spent: bool = False
    #: The unit that stops, if the awaited one has :func:`another name <under_other_name>`.
    former: str = ""
    #: The seconds that the requests in flight have to end.
    finish_s: float = IN_FLIGHT_S
    #: The seconds that are added to each route's hold: what ``finish=`` needs, less what this stop has already used.
    extra_s: float = 0.0
    #: Since when the service has been back without a break, or 0.
    back_since: float = 0.0

    def is_about(self, state: StateRecord) -> bool:
        """Return whether a state belongs to the run whose stop has begun this pause."""
        return state.fence == self.fence and self.run in (None, state.run_id)

    def is_active(self, now: float) -> bool:
        """Return whether it holds requests, or those that it has held may not have been answered yet."""
        return not self.has_resumed or abs(now - self.since) < DELAY_S + IN_FLIGHT_S


def under_other_name(unit: str) -> str:
    """Return the first unit of the same service, if that gains or loses its replicas."""
    stem, at, _ = unit.removesuffix(".service").partition("@")
    return f"{stem}.service" if at else f"{stem}@1.service"
