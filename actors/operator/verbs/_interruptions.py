"""Verbs that tell what an application's newest release has cost its visitors."""

from __future__ import annotations

from fleet.ingress._interruptions import Interruption

from ..verb import Verb
from .app import AppArguments


class AgesArguments(AppArguments, frozen=True):
    """How many seconds ago a release has begun, and has ended. Ages need no common clock."""

    began_s: float
    ended_s: float


SHOW = Verb("app.interruptions", AppArguments).answering(list[Interruption])
SHOW_HERE = Verb("host.interruptions", AgesArguments).answering(list[Interruption])
