"""The troubles of the floating address that the leader moves, and of DNS records that follow the ingress."""

from __future__ import annotations

from collections.abc import Mapping

from ...ingress.records import UNIT
from ...steering.records import UNCONFIRMED
from ..trouble import Kind, Severity, Subject, Trouble, argosy, id_of


def of_steering(problems: Mapping[str, str], is_moving: bool) -> list[Trouble]:
    """A trouble for the problem of the ``address``, the ``records`` and the ``zone``."""
    found = []
    for subject, problem in problems.items():
        is_down = subject == "address" and is_moving and problem != UNCONFIRMED
        if subject in ("records", "zone"):
            summary = "DNS records would not follow a failover"
            fix = argosy("ingress", "dns", "enable", "--help")
        else:
            summary = "the floating address would not follow a failover"
            fix = argosy("ingress", "enable")
        remedy = "Fix the cause, and check the result"
        if subject == "zone":
            summary = "other DNS records have changed during an update"
            remedy = "Restore them at the provider, unless that was your own edit. Then enable the records again"
        if problem == UNCONFIRMED:
            remedy = "If this cluster replaces the old one, confirm that"
            fix = argosy("ingress", "confirm")
        trouble = Trouble(
            id=id_of(Kind.ROUTE_DOWN, "steering", subject),
            kind=Kind.ROUTE_DOWN,
            severity=Severity.CRITICAL if is_down else Severity.WARNING,
            subject=Subject.UNIT,
            name=UNIT,
            unit=UNIT,
            summary="the floating address cannot be moved to a healthy machine" if is_down else summary,
            reason=problem,
            remedy=remedy,
            fix=fix,
            details=argosy("ingress", "list"),
        )
        found.append(trouble)
    return found
