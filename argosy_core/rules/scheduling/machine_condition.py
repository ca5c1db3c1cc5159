"""What a live machine is still good for. The questions stand side by side, so that a new fault is weighed for each.

``argosy_core/rules/machine_verdict.py`` says what is wrong with a machine, and this module what follows from it for
placement.
"""

from __future__ import annotations

from ..ingress.records import UNIT as _INGRESS
from ..machine_verdict import is_engine_down
from ..network.attachments import joins_bridge
from ..unitfile.spec import UnitSpec
from .placement_state import Candidate, Placements

#: The reason for refusing a machine with a full or failing disk. It takes only the units whose data it has.
CANNOT_WRITE = "it cannot write to its disk"


def condition_refusal(spec: UnitSpec, machine: Candidate, state: Placements, is_here: bool = False) -> str:
    """Return the reason if a machine's present condition, such as a drain or a fault, keeps a unit away."""
    if machine.draining and not is_here and not (machine.admits_ingress and spec.name.full == _INGRESS):
        if state.now >= machine.drain_deadline or not state.volumes.was_stopped(spec, machine.id, machine.drain_since):
            return "it is being drained"
    if machine.cannot_write and not is_here and not state.volumes.is_home(spec, machine.id):
        return CANNOT_WRITE
    if machine.is_stalled and not is_here and not state.volumes.is_home(spec, machine.id):
        return "its host process is stalled"
    if machine.shuts_down and not is_here and not state.volumes.is_home(spec, machine.id):
        return "it is shutting down"
    if spec.container is not None and is_engine_down(machine.has_engine, machine.engine_version) and not is_here:
        return "its engine for containers does not answer"
    if machine.cannot_mount and state.volumes.mounts(spec) and not state.volumes.is_home(spec, machine.id):
        return f"it cannot mount replicated volumes: {machine.cannot_mount}"
    return ""


def is_avoided(spec: UnitSpec, machine: Candidate) -> bool:
    """Return whether a unit may run on a machine, but is better off on any other one that is sound."""
    if machine.awaits_reboot and spec.type == "oneshot":
        return True
    if machine.lacks_tunnels and joins_bridge(spec):
        return True
    return machine.flapping or (machine.engine_is_slow and spec.container is not None)


def is_sound(machine: Candidate) -> bool:
    """Return whether a machine is trusted with units that another one could run."""
    return not machine.is_quarantined


def takes_moves(machine: Candidate) -> bool:
    """Return whether a unit that works elsewhere may be moved to a machine."""
    return is_sound(machine) and not machine.draining


def keeps_block_volumes(machine: Candidate) -> bool:
    """Return whether a machine can be, or remain, the home of block volumes."""
    return not (machine.draining or machine.shuts_down or machine.cannot_mount)


def takes_databases(machine: Candidate) -> bool:
    """Return whether a container with a block volume could move to a machine."""
    has_working_engine = machine.has_engine and not is_engine_down(machine.has_engine, machine.engine_version)
    return has_working_engine and keeps_block_volumes(machine)
