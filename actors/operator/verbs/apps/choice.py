"""Verbs about stored choices.  They need the parser of unit files, which most ``app`` commands do not load."""

from __future__ import annotations

from msgspec import Struct

from argosy_core.rules.apps.choices import Choice
from argosy_core.rules.apps.records import Checkout

from ...verb import Verb
from .app import AppArguments


class WaitingArguments(AppArguments, frozen=True):
    """What identifies a project, as in :class:`DeployArguments`.  ``units`` has the names of its files."""

    units: list[str] = []
    is_named: bool = True
    checkout: Checkout | None = None


class Waiting(Struct, frozen=True):
    """An application's remembered and suspended choices, and whether this caller's project may make them."""

    choices: list[Choice] = []
    applies: bool = False


WAITING = Verb("app.waiting-choices", WaitingArguments).answering(Waiting)
