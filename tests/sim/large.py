"""The switch that applies the rules for large fleets to a small simulated one."""

from __future__ import annotations

from contextlib import AbstractContextManager
from unittest import mock

from argosy_core.rules.cluster import leases


def large_rules(agents: int = 1) -> AbstractContextManager[object]:
    """Let so many agents make a fleet large."""
    return mock.patch.object(leases, "LARGE_FLEET", agents)
