"""Verbs about services."""

from __future__ import annotations

from ..arguments import Arguments
from ..verb import Verb


class ListArguments(Arguments, frozen=True):
    """With ``counts_only``, numbers replace the instances. A host before 0.7.0 lists them all the same."""

    counts_only: bool = False


LIST = Verb("service.list", ListArguments)
