"""Describes a takeover in the terms of ``argosy_core/rules/conflicts.py``.

The core imports the other claims, but not this.
"""

from __future__ import annotations

from ..conflicts import Claim, Kind
from .takeover import COMMAND, Group


def of_takeover(group: Group) -> Claim | None:
    """Describe the takeover of an application, or its failure if that has left mixed data."""
    name = group.name
    if group.is_interrupted and not group.stage.is_over:
        refusal = f"{name} is being taken over; '{COMMAND}' shows the progress"
        return Claim(Kind.TAKEOVER, f"the takeover of {name}", refusal, (name,))
    if group.is_held and group.is_mixed:
        refusal = (
            f"a takeover has restored only some volumes of {name}, so they do not fit each other. Repeat '{COMMAND}', "
            "with --survivors keep to use them as they are"
        )
        return Claim(Kind.PARTIAL_ROLLBACK, f"the partial takeover of {name}", refusal, (name,))
    return None
