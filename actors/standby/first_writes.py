"""What the recovery of the store writes for a takeover, before any actor sees that store."""

from __future__ import annotations

from brain import commands
from brain.store import Store
from fleet.standby.takeover import TAKEOVER, Takeover


def first_writes(store: Store, takeover: Takeover) -> list[commands.Operation]:
    """Return the commands to apply one by one, after ``forget_machines`` and before the store is saved."""
    return [commands.put(TAKEOVER, takeover.dump())]
