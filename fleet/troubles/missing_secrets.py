"""The trouble of a running unit whose secret was deleted."""

from __future__ import annotations

from ..ingress.claims import family
from .trouble import Kind, Severity, Subject, Trouble, argosy, id_of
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
        fix=argosy("secret", "set", secret, "--file", "FILE"),
        details=argosy("unit", "cat", copy.unit),
    )
