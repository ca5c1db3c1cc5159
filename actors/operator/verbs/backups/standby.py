"""Verbs about the takeover by the standby of an only voter.

With them, ``argosy cluster takeover`` also finds the standby, and follows its order through the host's restart.
"""

from __future__ import annotations

from msgspec import Struct

from argosy_core.rules.cluster.lineage import LostMachine
from argosy_core.rules.standby.takeover import Choices, Plan, Progress

from ...arguments import Arguments
from ...verb import Verb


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


class Standing(Struct, frozen=True):
    """A host's place in its cluster, as its own replica knows it."""

    name: str
    voters: list[str]  # their names
    standbys: dict[str, str]  # those of an only voter: the address of the transport, by name
    others: list[LostMachine]  # the machines that a takeover by this host would leave behind
    is_ordered: bool = False  # It is about to restart, and to take over.
    dropped: str = ""  # why it has not carried out its last order

    @property
    def is_standby(self) -> bool:
        """Whether it may take over."""
        return self.name in self.standbys


#: Neither needs a quorum.
STANDING = Verb("standby.standing", Arguments).answering(Standing)
#: The answer has the names of the other machines whose hosts answer this one.
PROBE = Verb("standby.probe", Arguments).answering(list[str])
