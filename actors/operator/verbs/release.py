"""Verbs about releases of the system."""

from __future__ import annotations

from typing import Any

from msgspec import Struct

from argosy_core.rules.updates.policy import Policy
from argosy_core.rules.updates.release import Envelope

from ..arguments import Arguments, MachineArguments
from ..verb import Verb


class PieceNames(Arguments, frozen=True):
    """Names of pieces of releases."""

    names: list[str]


class Pieces(Arguments, frozen=True):
    """Pieces of releases, by name."""

    pieces: dict[str, bytes]


class ManifestArguments(Arguments, frozen=True):
    """``manifest``: the name of an image's manifest."""

    manifest: str


class TrustArguments(Arguments, frozen=True):
    """``envelope``: the signed keys to trust from now on; None shows the present ones."""

    envelope: Envelope | None = None


class ChannelArguments(Arguments, frozen=True):
    """A channel of releases; empty for the usual one."""

    channel: str = ""


class PublishArguments(ChannelArguments, frozen=True, kw_only=True):
    """``envelope``: the signed statement about the release."""

    envelope: Envelope


class ReleaseRolloutArguments(ChannelArguments, frozen=True, kw_only=True):
    """``plan``: see ``argosy_core/rules/updates/waves.py``; what is None or missing has its default."""

    version: str
    plan: dict[str, Any] = {}
    #: Accepts another major version of Ceph.
    upgrade_ceph: bool = False


class StateArguments(ChannelArguments, frozen=True):
    """``reason``: shown with the state of the rollout."""

    reason: str = ""


class PolicyArguments(Arguments, frozen=True):
    """``policy``: what changes; see ``argosy_core/rules/updates/policy.py``."""

    policy: dict[str, Any] = {}


class ForgetOnHostArguments(Arguments, frozen=True):
    """``manifest``: the image that may be tried again; empty for all."""

    manifest: str = ""


class ForgetArguments(MachineArguments, frozen=True):
    """The same for another machine."""

    manifest: str = ""


class RollbackArguments(ChannelArguments, frozen=True):
    """``all`` stands for the machines that run the release which was last rolled out in the channel."""

    machines: tuple[str, ...] = ()
    all: bool = False
    force: bool = False
    cancel: bool = False


class OrderedRollbacks(Struct, frozen=True):
    """The version to which each machine returns (empty if canceled), and the channels whose rollout was halted."""

    machines: dict[str, str]
    halted: tuple[str, ...] = ()


class PreviousSystemArguments(Arguments, frozen=True):
    """``force`` accepts an older Docker, and hidden files."""

    force: bool = False


class PreviousSystem(Struct, frozen=True):
    """The system in a machine's other slot, and why the machine must not return to it."""

    version: str = ""
    argosy: str = ""
    objections: tuple[str, ...] = ()


class RollbackOrder(PreviousSystemArguments, frozen=True):
    """``version`` names the previous system; an empty one withdraws the order."""

    version: str = ""


LIST = Verb("release.list", ChannelArguments)
STATUS = Verb("release.status", ChannelArguments)
TRUST = Verb("release.trust", TrustArguments)
POLICY = Verb("release.policy", PolicyArguments).answering(Policy)
PUT = Verb("release.put", Pieces)
MISSING = Verb("release.missing", ManifestArguments)
PUBLISH = Verb("release.publish", PublishArguments)
ROLLOUT = Verb("release.rollout", ReleaseRolloutArguments)
PAUSE = Verb("release.pause", StateArguments)
RESUME = Verb("release.resume", StateArguments)
HALT = Verb("release.halt", StateArguments)
ROLLBACK = Verb("release.rollback", RollbackArguments).answering(OrderedRollbacks)
PREVIOUS_SYSTEM_HERE = Verb("host.previous-system", PreviousSystemArguments).answering(PreviousSystem)
ORDER_ROLLBACK_HERE = Verb("host.order-rollback", RollbackOrder).answering(bool)
FORGET = Verb("release.forget", ForgetArguments)
FORGET_BAD_HERE = Verb("host.forget-bad", ForgetOnHostArguments)
CHUNKS_HERE = Verb("host.chunks", PieceNames)
