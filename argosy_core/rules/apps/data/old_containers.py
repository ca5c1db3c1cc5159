"""The containers of Docker Compose that an application replaces.  Pure.

Docker starts some stopped containers again at a reboot.  They would take the application's ports, and accept writes
into data that has been abandoned.  See docs/decisions/volumes.md#old-containers-lose-their-restart-policy.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterable

from kernel.ports.findings import ComposeContainer

from ..records import RetiredContainer


def retired(machine: str, container: ComposeContainer) -> RetiredContainer:
    """Return what is needed to give a container of a machine its restart policy back."""
    return RetiredContainer(machine, container.id, container.name, container.policy)


def update_command(policy: str, names: Iterable[str]) -> str:
    """Return the command that gives containers a restart policy."""
    return shlex.join(["docker", "update", f"--restart={policy}", *sorted(names)])


def announcements(containers: Iterable[RetiredContainer], name_of: Callable[[str], str]) -> list[str]:
    """Return the lines that say which restart policies a release switches off, and how to undo that."""
    names: dict[tuple[str, str], list[str]] = {}
    for container in containers:
        names.setdefault((container.machine, container.policy), []).append(container.name)
    return [
        f"the release switches off the restart policy of Compose's stopped containers on {name_of(machine)}, so that "
        f"they do not return at a reboot; to undo that, run '{update_command(policy, group)}' there"
        for (machine, policy), group in sorted(names.items())
    ]


def policies_by_machine(containers: Iterable[RetiredContainer]) -> dict[str, dict[str, str]]:
    """Return for each machine the former restart policy of each container's id."""
    policies: dict[str, dict[str, str]] = {}
    for container in containers:
        policies.setdefault(container.machine, {})[container.id] = container.policy
    return policies
