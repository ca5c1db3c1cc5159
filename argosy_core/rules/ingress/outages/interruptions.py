"""What a release has cost the visitors of a route. ``gaps.py`` measures it."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct


class Interruption(Struct, frozen=True):
    """What the visitors of a route have met, in seconds."""

    route: str
    #: The longest wait of a request.
    waited_s: float
    #: The time in which arriving requests got the status 503, at once or after their wait.
    refused_s: float
    #: The requests that got any server error, also from the application itself.
    errors: int = 0
    #: Its visitors were served while a service was missing that the route seemed to need.
    has_served: bool = False
    #: Requests are still being held, so the figures are not final.
    is_holding: bool = False
    #: Requests were refused because the time of ``hold=`` was over.
    exceeded_hold: bool = False
    #: A service was stopped while requests were in flight, because the time of ``finish=`` was over.
    exceeded_finish: bool = False


def combined(seen: Sequence[Interruption]) -> Interruption:
    """Sum up what the ingresses have measured of one route. One that had no visitors knows less than the others."""
    errors = sum(one.errors for one in seen)
    is_harmless = not errors and any(one.has_served for one in seen)
    refused_s = 0.0 if is_harmless else max(one.refused_s for one in seen)
    return Interruption(
        seen[0].route,
        max(one.waited_s for one in seen),
        refused_s,
        errors,
        is_holding=any(one.is_holding for one in seen),
        exceeded_hold=bool(refused_s) and any(one.exceeded_hold for one in seen),
        exceeded_finish=any(one.exceeded_finish for one in seen),
    )
