"""Decides what a round does about programs that still run replaced files.  Pure.

The ingress is reloaded and Argosy is restarted, which interrupts no service.  Whatever remains needs a reboot.
"""

from __future__ import annotations

from collections.abc import Iterable

from ..ingress.floating import FLOATING_UNIT
from ..ingress.records import UNIT as INGRESS_UNIT
from ..records import DistributionState, Turn
from ..storage.daemons import STORAGE_UNITS
from .policy import Policy

#: The name of the kernel among the outdated services.
KERNEL = "kernel"
#: Argosy's own services.  Units outlive their restart.
HOST_SERVICES = ("argosy-fence.service", "argosy.service")
_HARMLESS = frozenset({INGRESS_UNIT, *HOST_SERVICES})
_ESSENTIAL = _HARMLESS | {KERNEL, "docker.service", "containerd.service", FLOATING_UNIT, *STORAGE_UNITS}


def essential(outdated: Iterable[str]) -> list[str]:
    """Return the programs that Argosy is responsible for.  It only lists the others."""
    return [name for name in outdated if name in _ESSENTIAL]


def _curable(system: DistributionState) -> set[str]:
    """Return nothing if a reboot has not helped, as when the provider chooses the kernel."""
    return set() if system.has_booted_since_update else set(essential(system.outdated))


def in_place(system: DistributionState, turn: Turn) -> set[str]:
    """Return the services that a turn has yet to reload or restart."""
    return _curable(system) & _HARMLESS if turn.installs and not turn.is_restarted else set()


def needs_reboot(system: DistributionState, turn: Turn, policy: Policy) -> bool:
    """Return whether a turn reboots, because the distribution asks for that or because nothing else helps."""
    is_allowed = bool(policy.windows) or turn.outage == ""
    return system.needs_reboot or (is_allowed and bool(_curable(system) - in_place(system, turn)))


def is_due(system: DistributionState, last: Turn | None, policy: Policy) -> bool:
    """Return whether outdated programs are a reason for a new round."""
    curable = _curable(system)
    return INGRESS_UNIT in curable or (bool(curable) and not obstacle(system, last, policy))


def obstacle(system: DistributionState, last: Turn | None, policy: Policy) -> str:
    """Return why no round will reboot a machine for its outdated programs, or an empty string."""
    if system.has_booted_since_update:
        return "it has already rebooted since its last update, so check what it boots"
    if last is not None and last.outage and not policy.windows:
        return f"no update window is set, and {last.outage}"
    return ""
