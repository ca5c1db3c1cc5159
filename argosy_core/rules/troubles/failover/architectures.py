"""Reports databases whose files may move to a machine of another architecture.

An image may exist for both, and yet write files that differ. Before version 18, PostgreSQL orders trigram indexes by
C's ``char``, which is signed on x86-64 and unsigned on arm64, so that searches miss rows after such a move.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from msgspec.structs import replace

from ...scheduling.footprints import service_of
from ...scheduling.placement import Placements, lasting_refusal, platform_refusal
from ...unitfile.spec import UnitSpec
from ...volumes import databases
from ...volumes.usage import Volumes
from .survival import Obstacle, ObstacleKind

_RISK = "a database may misread files that another architecture has written"


def of_failover(spec: UnitSpec, local: Collection[str], state: Placements, present: str = "") -> list[Obstacle]:
    """Return an obstacle if machines of several architectures could run a database whose volume moves with it.

    ``local`` are the volumes that stay on their machines, and ``present`` is the architecture that it runs on now.
    """
    if not any(volume in spec.volumes and volume not in local for volume in databases.written(spec).values()):
        return []
    free = replace(spec, volumes=())
    found: set[str] = set()
    for machine in state.machines.values():
        if machine.architecture and machine.architecture not in found and not machine.cannot_mount:
            if not lasting_refusal(free, machine, Volumes()) and not platform_refusal(spec, machine, state):
                found.add(machine.architecture)
    if len(found) < 2:
        return []
    unit = service_of(spec)
    reason = f"{unit} may move between {' and '.join(sorted(found))}, and {_RISK}"
    architecture = present or "ARCHITECTURE"
    rule = f"MachineMetadata=architecture={architecture}"
    if spec.is_compose_service:
        rule = f"'node.platform.arch == {architecture}' to deploy.placement.constraints"
    return [Obstacle(ObstacleKind.ARCHITECTURE, unit, reason, f"Add {rule}, and deploy again", is_certain=False)]


def of_restore(specs: Iterable[UnitSpec], before: Mapping[str, str], after: Mapping[str, str]) -> list[str]:
    """Return a warning for each database whose architecture changes. Both mappings have an architecture by volume."""
    volumes = {volume for spec in specs for volume in databases.written(spec).values()}
    return [
        f"the volume {volume} was written on {before[volume]}, and is restored on {after[volume]}; {_RISK}, so rebuild "
        "its indexes afterwards"
        for volume in sorted(volumes)
        if before.get(volume) and after.get(volume) and before[volume] != after[volume]
    ]
