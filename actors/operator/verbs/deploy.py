"""Verbs about deployments: updates, rollouts, plans and scaling."""

from __future__ import annotations

from msgspec import Struct, field

from argosy_core.rules.records import Origin, RolloutPhase

from ..arguments import Arguments, FilesArguments, UnitArguments
from ..verb import Verb


class UpdateArguments(FilesArguments, frozen=True):
    """``policy``: how the new files come to the units, in place of what the files say."""

    policy: str = ""


class FetchArguments(UnitArguments, frozen=True):
    """``content``: the unit's new file."""

    content: str
    has_login: bool = True  # False: the cluster has none for the image's registry
    within: float = 0.0  # the seconds after which a pull that makes progress is answered with ``StillPulling``
    digest: str = ""  # what the file's tag is to stand for, if not for what it does in the registry


class RollbackArguments(UnitArguments, frozen=True):
    """``to``: a prefix of a version's hash; empty for the version before."""

    acts_on_template = True

    to: str = ""


class RolloutArguments(UnitArguments, frozen=True):
    """``action``: ``status``, ``pause``, ``resume`` or ``promote``."""

    acts_on_template = True

    action: str = "status"


class ScaleArguments(UnitArguments, frozen=True):
    """``count``: the number of instances that a template shall have."""

    count: int


class PlanArguments(FilesArguments, frozen=True):
    """``set``: the name under which these files are applied; ``prune``: destroy units whose files are gone from it.

    ``origin``: where the files come from.
    """

    set: str = ""
    prune: bool = False
    origin: Origin | None = None


class ApplyArguments(PlanArguments, frozen=True):
    """``plan``: the token of a plan; nothing is changed if the cluster has changed since."""

    plan: str = ""


class RolloutRow(Struct, frozen=True):
    """One rollout in a listing."""

    unit: str
    phase: RolloutPhase
    old: str = field(name="from")
    new: str = field(name="to")
    targets: int
    changed: int
    reason: str
    failed: tuple[str, ...]
    began: float
    ended: float | None


UPDATE = Verb("unit.update", UpdateArguments)
ROLLBACK = Verb("unit.rollback", RollbackArguments)
ROLLOUT = Verb("unit.rollout", RolloutArguments).answering(RolloutRow)
SCALE = Verb("unit.scale", ScaleArguments)
ROLLOUTS = Verb("unit.rollouts", Arguments)
VERSIONS = Verb("unit.versions", UnitArguments)
FETCH_HERE = Verb("host.fetch", FetchArguments)
PLAN = Verb("unit.plan", PlanArguments)
APPLY = Verb("unit.apply", ApplyArguments)
