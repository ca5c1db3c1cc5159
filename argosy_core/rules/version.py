"""The version of Argosy, and which hosts have an earlier one while a cluster is upgraded.

Hosts of two versions work side by side.  A feature stays off until the machines in its scope have its version:
commands call :func:`require`, and what can wait asks :func:`lacking`.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence
from enum import Enum

from kernel.errors import Failed

lazy from .records import MachineRecord

#: The package's version, stored in each machine's record.  Operators name system releases independently.
VERSION = "0.12.0"
#: The version of machines whose records have none.
UNNAMED = "0.1.0"
#: The most machines that a refusal names.
NAMED_MAX = 10


class Scope(Enum):
    """The machines that must have a feature's version, even if they are off."""

    ALL = "every machine"
    VOTERS = "every machine that may vote"
    CONCERNED = "the machines concerned"
    VOTERS_AND_CONCERNED = "every machine that may vote, and those concerned"


class Feature(str):
    """Something that earlier versions lack.  As a string, it is the first version that has it."""

    scope: Scope
    what: str  # the subject of "... needs Argosy 0.12.0"

    def __new__(cls, since: str, scope: Scope = Scope.ALL, what: str = "") -> Feature:
        """A row of the table."""
        feature = super().__new__(cls, since)
        feature.scope = scope
        feature.what = what
        return feature


class Since:
    """Declares the first version that knows an argument of a verb: ``Annotated[bool, Since(FEATURE)]``.

    Older hosts would ignore the argument, so a client refuses to send it while the feature is off.
    """

    def __init__(self, feature: Feature) -> None:
        self.feature = feature


# The table of features: one constant for each, such as ``NAME = Feature("0.12.0", Scope.ALL, "what it does")``.
# Empty it at each release, because the hosts that lack them can no longer be in the cluster.
HOLDS_BACKUPS = Feature("0.12.0", Scope.ALL, "a restore with --in-place")
KEEPS_SERVICES = Feature("0.12.0", Scope.VOTERS, "keeping a service whose --profile is not named")
KEEPS_RELEASE = Feature("0.12.0", Scope.VOTERS, "'app restore --keep-release'")
BACKS_UP_RELEASES = Feature("0.12.0", Scope.VOTERS, "a backup that the cluster makes before a release")
RESUMES_WAITS = Feature("0.12.0", Scope.VOTERS, "waiting on another host for a start, a restart or a drain")
ESCAPES_KEYS = Feature("0.12.0", Scope.VOTERS, "'kv del --escaped'")
CHECKS_SEEN = Feature("0.12.0", Scope.VOTERS, "the hosts' own check of what a confirmation has shown")
ORDERS_RESTARTS = Feature("0.12.0", Scope.VOTERS, "'app restart' in the order of a release")
MONITORS_LIVE = Feature("0.12.0", Scope.VOTERS, "a rollback that is live before its monitor time has passed")

#: The table above; ``docs/reference/features.md`` is generated from it.
FEATURES = tuple(value for value in list(globals().values()) if isinstance(value, Feature))


def lacking(feature: Feature, machines: Iterable[MachineRecord], concerned: Collection[str] = ()) -> list[str]:
    """The names of the machines that keep a feature off.  ``concerned``: the names of those that would do the work."""
    needs_voters = feature.scope in (Scope.VOTERS, Scope.VOTERS_AND_CONCERNED)
    return sorted(
        machine.name
        for machine in machines
        if feature.scope is Scope.ALL or machine.name in concerned or (needs_voters and machine.role != "agent")
        if is_older(machine.argosy, feature)
    )


def require(feature: Feature, machines: Iterable[MachineRecord], concerned: Collection[str] = ()) -> None:
    """Raise :class:`Failed` while a feature is off."""
    if older := lacking(feature, machines, concerned):
        raise Failed(refusal(feature, older))


def refusal(feature: Feature, older: Sequence[str]) -> str:
    """Why a feature is off, and what to upgrade."""
    names = ", ".join(older[:NAMED_MAX]) + (f" and {len(older) - NAMED_MAX} more" if len(older) > NAMED_MAX else "")
    return f"{feature.what} needs Argosy {feature} on {feature.scope.value}; upgrade {names}"


def is_older(version: str, than: str) -> bool:
    """Compare by numbers: 0.9.0 is older than 0.10.0."""
    return [int(part) for part in version.split(".")] < [int(part) for part in than.split(".")]


def sort_key(version: str) -> tuple[list[int], str]:
    """Return a key that orders versions by their numbers.  It accepts any text, such as the name of a release."""
    return [int(number) for number in re.findall(r"[0-9]+", version)], version
