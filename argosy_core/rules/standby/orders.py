"""The order to take over, which a standby's host carries out while it restarts, and the port that accepts it."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import Protocol

from ..cluster.lineage import LostMachine
from ..records import AuditEntry, Record
from .takeover import Choices, Plan, Takeover

#: Seconds for which an order is valid. They allow for a reboot; any later, nobody vouches for the first server.
VALID_S = 600.0


class Order(Record, frozen=True):
    """A confirmed takeover, as the standby keeps it in its data directory."""

    cluster: str  # the id before the takeover
    standby: str  # its name
    takeover: Takeover
    #: The command's entry in the audit log, which cannot be stored without a quorum.
    audit_key: str
    audit: AuditEntry


class Orders(Protocol):
    """The host's part of a takeover. ``done`` gets the result or an error, as for ``Actor.outcome``."""

    #: Whether the host has accepted an order, and is about to restart.
    is_pending: bool
    #: Why the host has dropped an order at its start; otherwise empty.
    dropped: str

    def probe(self, others: Sequence[LostMachine], done: Callable[[list[str] | None, Exception | None], None]) -> None:
        """Find the names of the machines whose hosts answer."""

    def place(
        self,
        order: Order,
        others: Sequence[LostMachine],
        store_bytes: int,
        done: Callable[[None, Exception | None], None],
    ) -> None:
        """Save an order, and restart the host. It fails if another host answers, or the disk has no room."""


def still_answering(names: Collection[str], asker: str) -> str:
    """Return the refusal of a takeover while other hosts answer."""
    return (
        f"{asker} still reaches the host of {', '.join(sorted(names))}, and a takeover would run the applications "
        "twice. Repair the cluster or its network, or switch all other machines off and repeat the command"
    )


def needs_copies(plan: Plan, choices: Choices) -> bool:
    """Return whether the administrator has yet to accept copies whose repository cannot be read."""
    return not choices.uses_copies and any(volume.is_only_copy for volume in plan.volumes)


def missing_options(plan: Plan, choices: Choices) -> list[str]:
    """Return the options for the decisions without which a plan cannot be ordered."""
    needed = {"--survivors keep|restore": bool(plan.undecided), "--use-copies": needs_copies(plan, choices)}
    return [option for option, is_needed in needed.items() if is_needed]


def options_of(choices: Choices) -> list[str]:
    """Return decisions as options of the command."""
    given = {f"--survivors {choices.survivors}": choices.survivors is not None, "--use-copies": choices.uses_copies}
    return [option for option, is_given in given.items() if is_given]
