"""The versions of Argosy that a cluster's machines have, for commands that adapt to an upgrade."""

from __future__ import annotations

from actors.operator.first_versions import why_off
from fleet.version import Feature

from .session import FAILED, ClientSession, die


def machine_versions(session: ClientSession) -> dict[str, str]:
    """By name of machine."""
    return {machine.name: machine.argosy for machine in session.machines()}


def require(session: ClientSession, feature: Feature) -> None:
    """Exit while a feature is off.  An argument of a verb needs no such call, because it declares ``Since``."""
    if reason := why_off([feature], session.machines()):
        die(reason, FAILED)
