"""Verbs that tell what an operation has cost the visitors of applications."""

from __future__ import annotations

from msgspec import Struct

from argosy_core.rules.ingress.outages.hangs import Load
from argosy_core.rules.ingress.outages.interruptions import Interruption

from ...verb import Verb
from ..apps.app import AppArguments


class AgesArguments(AppArguments, frozen=True):
    """How many seconds ago a release has begun, and has ended. Ages need no common clock."""

    began_s: float
    ended_s: float


class RecentArguments(AppArguments, frozen=True):
    """The last seconds of an application, or of all if its name is empty."""

    seconds: float


class Loads(Struct, frozen=True):
    """The counters of an application's routes."""

    routes: dict[str, Load]


SHOW = Verb("app.interruptions", AppArguments).answering(list[Interruption])
SHOW_RECENT = Verb("ingress.interruptions", RecentArguments).answering(list[Interruption])
LOAD_HERE = Verb("host.route-loads", AppArguments).answering(Loads)
SHOW_HERE = Verb("host.interruptions", AgesArguments).answering(list[Interruption])
