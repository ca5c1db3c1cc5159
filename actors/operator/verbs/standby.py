"""Verbs about the takeover by the standby of an only voter."""

from __future__ import annotations

from msgspec import Struct

from fleet.standby.takeover import Choices, Plan, Progress

from ..arguments import Arguments
from ..verb import Verb


class ChoiceArguments(Arguments, frozen=True):
    """What the administrator has decided."""

    choices: Choices = Choices()


class OrderArguments(ChoiceArguments, frozen=True):
    """``digest`` is that of the plan which the administrator has confirmed."""

    digest: str = ""


class Lookup(Struct):
    """The cluster's latest takeover, if it has had one."""

    progress: Progress | None = None


#: Only the standby of an only voter answers these two, and needs no quorum for it.
TAKEOVER_PLAN = Verb("standby.plan-takeover", ChoiceArguments).answering(Plan)
TAKEOVER = Verb("standby.takeover", OrderArguments).answering(type(None))
#: It reads the host's own store, so a standby still shows the previous takeover. Compare ``ordered_at``.
TAKEOVER_STATUS = Verb("standby.takeover-status", Arguments).answering(Lookup)
#: Tries the failed applications again. It changes nothing if there are none.
TAKEOVER_RETRY = Verb("standby.retry-takeover", ChoiceArguments).answering(Progress)
