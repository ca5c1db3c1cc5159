"""Reports a retirement that needs a person, because its command may have been interrupted long ago. Pure."""

from __future__ import annotations

from ..troubles.trouble import Kind, Severity, Subject, Trouble, argosy, id_of
from .records import Phase, Retirement


def of_retirement(retirement: Retirement, now: float) -> list[Trouble]:
    """Return a trouble if the retirement has failed or stalled."""
    has_failed = retirement.phase is Phase.FAILED
    if not has_failed and not retirement.is_stalled(now):
        return []
    name = retirement.name
    is_repeating = not has_failed and 0 < retirement.repeats_since < retirement.since
    trouble = Trouble(
        id=id_of(Kind.MACHINE_PROBLEM, retirement.machine, "retirement"),
        kind=Kind.MACHINE_PROBLEM,
        severity=Severity.WARNING,
        subject=Subject.MACHINE,
        name=name,
        machine=name,
        summary=f"the retirement of {name} has {'failed' if has_failed else 'stalled'}",
        reason=f"it keeps repeating its steps: {retirement.activity}" if is_repeating else retirement.activity,
        since=retirement.repeats_since if is_repeating else retirement.since,
        remedy=f"Keep {name} running. Give up with '{argosy('machine', 'undrain', name)}', or fix the cause and resume",
        fix=argosy("machine", "retire", name),
    )
    return [trouble]
