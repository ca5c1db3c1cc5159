"""When and how the scheduler moves the volumes in ``MovableVolumes=``.  Pure."""

from __future__ import annotations

from kernel.errors import BadRequest, Failed

from ..records import VolumeOperation, VolumePhase
from ..unitfile import names
from ..unitfile.spec import UnitSpec
from ..volumes import kept
from ..volumes.operations import RUNNING_MAX
from . import volume_plans as plans
from .placement import Placements

#: Seconds after which a move that has failed is tried again; each attempt may stop the unit.
AGAIN_S = 120.0
#: Seconds for which data is not given up: on a machine that may only be cut off, and on one that is probably booting.
LOSS_S = 30.0
BOOT_S = 600.0
#: Seconds for which a drained machine that still has volumes must stay empty: the move for a unit that has followed
#: another begins only after its stop, and a unit returns after a move that has failed.
SETTLE_S = 2.0


def patience(spec: UnitSpec, is_booting: bool) -> float:
    """Seconds for which a unit waits for its lost machine before it starts empty."""
    return max(spec.lost_after, BOOT_S) if is_booting else spec.lost_after or LOSS_S


def by_machine(spec: UnitSpec, state: Placements) -> dict[str, list[str]]:
    """The movable volumes that keep a unit, or the containers of a pod, on each machine."""
    found: dict[str, list[str]] = {}
    for user in [spec, *state.in_pod(spec)]:
        for volume in user.movable_volumes:
            if volume in state.volumes.replicated:
                continue
            home = state.volumes.home(volume, user.name.full)
            for machine in [home] if home else state.volumes.copies(volume):
                is_needed = home or state.volumes.would_join(user, volume, machine)
                if is_needed and volume not in found.get(machine, ()):
                    found.setdefault(machine, []).append(volume)
    return found


def failure(volume: str, state: Placements) -> str:
    """Why a volume may not move along, or why the last attempt has failed, until the next one is due."""
    for machine in state.volumes.copies(volume):
        if loss := kept.obstacle(state.volumes.operations(volume), [volume], machine):
            return loss
    for last in state.volumes.operations(volume)[-1:]:
        if last.is_automatic and last.phase is VolumePhase.FAILED and state.now - last.since < AGAIN_S:
            return last.reason
    return ""


def may_begin(spec: UnitSpec, volumes: list[str], source: str, state: Placements) -> bool:
    """Whether the volumes of a unit can move now; those of a template move one instance at a time."""
    running = [one for one in state.volumes.all_operations() if not one.phase.is_over]
    if len(running) >= RUNNING_MAX or state.machines[source].engine_version == "" or state.machines[source].shuts_down:
        return False
    if spec.name.template and any(names.parse(u).template == spec.name.template for one in running for u in one.units):
        return False
    own = [one for volume in volumes for one in state.volumes.operations(volume)]
    is_busy = any(not one.phase.is_over or not state.machines.keys().isdisjoint(one.leftovers) for one in own)
    return not is_busy and not any(failure(volume, state) for volume in volumes)


def move(operation_id: str, volumes: list[str], source: str, target: str, state: Placements) -> VolumeOperation | None:
    """The operation that moves volumes; None without another machine, or if one that is not movable would follow."""
    if target in ("", source) or any(target in state.volumes.copies(volume) for volume in volumes):
        return None
    users = {unit for volume in volumes for unit in state.volumes.copies(volume)[source].units if unit in state.units}
    try:
        plan = plans.move_exactly(state, set(volumes), source, target, users)
    except BadRequest, Failed:
        return None
    return VolumeOperation(
        id=operation_id,
        kind="move",
        volume=volumes[0],
        volumes=plan.volumes,
        copied=plan.copied,
        units=plan.units,
        placed=plan.placed,
        source=source,
        source_name=state.machines[source].name,
        target=target,
        target_name=state.machines[target].name,
        phase=VolumePhase.CHECKING,
        began=max([state.now, *(one.began + 0.001 for one in state.volumes.all_operations())]),
        since=state.now,
        is_automatic=True,
        sets_aside=True,
    )
