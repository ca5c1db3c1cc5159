"""Tells which members must be ready to take over from a cluster's only voter.  Pure."""

from __future__ import annotations

from collections.abc import Sequence


def heirs(voters: Sequence[str], learners: Sequence[str]) -> list[str]:
    """Return the standbys of an only voter.  No other voter survives its loss, so they need all that it has."""
    return list(learners) if len(voters) == 1 else []


def servers(voters: Sequence[str], learners: Sequence[str]) -> list[str]:
    """Return the members that have the authority's key, and whose addresses clients and agents keep."""
    return [*voters, *heirs(voters, learners)]
