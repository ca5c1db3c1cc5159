"""Verbs about services."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta

from ...arguments import Arguments
from ...verb import Verb


class ListArguments(Arguments, frozen=True):
    """With ``counts_only``, numbers replace the instances."""

    counts_only: bool = False
    #: A page ends with the service that brings it to so many instances. If more follow, that row has ``next``.
    limit: Annotated[int, Meta(ge=1)] | None = None
    #: ``next`` of the previous page.
    after: str = ""


LIST = Verb("service.list", ListArguments)
