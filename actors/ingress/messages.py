"""The messages of the ingress actor."""

from __future__ import annotations

from dataclasses import dataclass

#: The path of the actor on its host.
INGRESS = "ingress"
#: What the problem of a machine begins with whose HAProxy serves an earlier state.
OUTDATED = "ingress outdated: "


@dataclass(frozen=True, slots=True)
class PrepareProxy:
    """HAProxy is about to start: write its files.  Answer: their directory, or the reason why it cannot start yet."""


@dataclass(frozen=True, slots=True)
class ReleaseProxy:
    """HAProxy has stopped, and is not restarted: delete its files, and stop following the store."""


@dataclass(frozen=True, slots=True)
class CountInstances:
    """Answer: for each route that HAProxy has, the number of instances that it can connect to."""


@dataclass(frozen=True, slots=True)
class KeepServing:
    """The host process restarts: answer once this machine's records are bound to the lease that covers the restart."""
