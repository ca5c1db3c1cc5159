"""Verbs with which ``argosy cluster takeover`` finds the standby, and follows its order through the host's restart."""

from __future__ import annotations

from msgspec import Struct

from fleet.cluster.lineage import LostMachine

from ..arguments import Arguments
from ..verb import Verb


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
