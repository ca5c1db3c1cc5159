"""Verbs about actors."""

from __future__ import annotations

from typing import Any

from ...arguments import Arguments
from ...verb import Verb


class ListActorsArguments(Arguments, frozen=True):
    """``here``: only the actors of this host."""

    here: bool = False


class PathArguments(Arguments, frozen=True):
    """An actor by its path, ``MACHINE/NAME``."""

    path: str


class MessageArguments(PathArguments, frozen=True):
    """``message``: the type and the fields, like ``{"type": "Status"}``."""

    message: dict[str, Any]


LIST = Verb("actor.list", ListActorsArguments)
TELL = Verb("actor.tell", MessageArguments)
ASK = Verb("actor.ask", MessageArguments)
KILL = Verb("actor.kill", PathArguments)
