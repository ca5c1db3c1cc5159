"""What the clients of the clouds' APIs share."""

from __future__ import annotations

from typing import Protocol

from argosy_core.rules.steering.ports import Assignment, Obstacle, Server, SteeringError

#: The most pages of a listing that are read.
PAGES_MAX = 100


class Cloud(Protocol):
    """The blocking form of the methods of :class:`~argosy_core.rules.steering.ports.Providers`."""

    def assignments(self) -> list[Assignment]:
        """Get the state of the floating addresses."""

    def servers(self) -> list[Server]:
        """List the account's servers."""

    def assign(self, assignment: Assignment, server: str) -> str:
        """Begin to move an address."""

    def has_finished(self, action: str) -> bool:
        """Tell whether a move is complete."""


def rejected_token(provider: str) -> SteeringError:
    """The error for a token that cannot do what is needed."""
    return SteeringError(
        Obstacle.DENIED,
        f"{provider} rejects the token: it has expired, was revoked, or lacks a permission. "
        "Store another with 'argosy ingress enable --floating-token-file FILE'",
    )


def unknown_address(provider: str, address: str) -> SteeringError:
    """The error for an address that the account does not have."""
    return SteeringError(
        Obstacle.INVALID, f"{address} is not a floating address in the token's project; order it at {provider} first"
    )
