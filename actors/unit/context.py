"""What the parts of one unit manager share."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from kernel.actor import Ref
from kernel.system import System
from kernel.turns import Turns

from ..ports import Ports
from .messages import Here
from .secrets import UnitSecrets
from .workload import Workload


@dataclass(frozen=True, slots=True)
class UnitContext:
    """One unit on one machine, for one incarnation of its manager."""

    unit: str  # its local name; see ``argosy_core/rules/records/sides.py``
    here: Here
    turns: Turns  # the unit manager
    machine: Ref  # the machine actor
    ports: Ports
    workload: Workload
    secrets: UnitSecrets
    system: System  # of the host's actors
    holds_lease: Callable[[], bool] = lambda: True  # whether the machine does
