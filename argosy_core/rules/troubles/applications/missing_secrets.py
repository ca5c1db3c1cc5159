"""Describes a unit whose secret was deleted, as a trouble and as an obstacle to failover."""

from __future__ import annotations

from ...ingress.claims import family
from ..failover.survival import Obstacle, ObstacleKind
from ..trouble import Kind, Severity, Subject, Trouble, argosy, id_of
from .units import Copy


def cannot_start_again(copy: Copy, secret: str) -> Trouble:
    """Describe a unit that has the only remaining copy of a secret."""
    return Trouble(
        id=id_of(Kind.SECRET_MISSING, family(copy.unit), secret),
        kind=Kind.SECRET_MISSING,
        severity=Severity.WARNING,
        subject=Subject.UNIT,
        name=family(copy.unit),
        app=copy.app,
        unit=copy.unit,
        machine=copy.machine,
        summary=f"{copy.unit} runs, but could not start again",
        reason=f"its secret {secret} was deleted, so a crash, a reboot or a failover would leave it down",
        remedy="Set the secret to its former value, which the running unit still has",
        fix=_set_again(secret),
        details=argosy("unit", "cat", copy.unit),
    )


def cannot_fail_over(unit: str, secret: str) -> Obstacle:
    """Return the obstacle of such a unit.  Its subject matches the id of the trouble, so that only one is listed."""
    service = family(unit)
    return Obstacle(
        kind=ObstacleKind.SECRET,
        subject=f"{service}/{secret}",
        reason=f"{service} could not start on another machine, because its secret {secret} was deleted",
        remedy="Set the secret to its former value",
        fix=_set_again(secret),
    )


def _set_again(secret: str) -> str:
    return argosy("secret", "set", secret, "--file", "FILE")
