"""Advice about the containers of Docker Compose that an application has replaced."""

from __future__ import annotations

import shlex
from collections.abc import Sequence

from kernel.ports.findings import ComposeContainer

from ...apps.data.old_containers import update_command
from ..report import Check, Problem, some


def returning(application: str, machine: str, containers: Sequence[ComposeContainer]) -> Problem:
    """Docker starts these containers at a reboot, or has done so already."""
    names = [container.name for container in containers]
    state = "would start again at a reboot"
    remedy = "Unless you still use them, switch their restart policy off"
    fix = update_command("no", names)
    if running := sorted(container.name for container in containers if container.is_running):
        state = "are running"
        remedy = "Unless you still use them, stop them for good, and then check their data for writes that you need"
        fix += f" && {shlex.join(['docker', 'stop', *running])}"
    return Problem(
        check=Check.UNITS,
        id=f"old-containers/{application}/{machine}",
        machine=machine,
        summary=f"old Compose containers of {application} on {machine} {state}: {some(names)}",
        reason=f"they can take the ports of {application}, and accept writes that it never sees",
        remedy=remedy,
        fix=fix,
        fix_on=machine,
    )
