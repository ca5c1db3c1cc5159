"""Reports an automatic reboot that has waited too long for work."""

from __future__ import annotations

from ..records import Orders
from .trouble import Kind, Severity, Subject, Trouble, argosy, id_of

#: Seconds after which a waiting reboot is reported, unless its window ends first.
POSTPONED_S = 6 * 3600.0


def postponed(name: str, orders: Orders, now: float) -> Trouble | None:
    """Return the trouble of the machine with this name, if its reboot is late because of work."""
    request = orders.request
    if request is None:
        return None
    work = orders.clearance.work if orders.clearance is not None else ""
    if work and now - request.since >= POSTPONED_S:
        reason = f"it has been due for more than {POSTPONED_S / 3600:g} hours, and is waiting for {work}"
    elif request.missed_window_for:
        reason = f"its window ended while it was waiting for {request.missed_window_for}"
    else:
        return None
    status = (
        argosy("machine", "updates") if request.round else argosy("release", "status", "--channel", request.channel)
    )
    return Trouble(
        id=id_of(Kind.UPDATES_OVERDUE, "postponed", name),
        kind=Kind.UPDATES_OVERDUE,
        severity=Severity.WARNING,
        subject=Subject.MACHINE,
        name=name,
        summary=f"the automatic reboot of {name} is postponed",
        reason=reason,
        remedy="Stop the work if it hangs, or set a window at another time. To see what the machine is waiting for now",
        fix=status,
        details=status,
    )
