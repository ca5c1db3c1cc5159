"""What a release has cost the visitors of a route. ``_gaps.py`` measures it."""

from __future__ import annotations

from msgspec import Struct


class Interruption(Struct, frozen=True):
    """What the visitors of a route have met, in seconds."""

    route: str
    #: The longest wait of a request.
    waited_s: float
    #: The time in which arriving requests got the status 503, at once or after their wait.
    refused_s: float
