"""The hook that allocates the TCP ports of a unit (``Port=``)."""

from __future__ import annotations

from msgspec.structs import replace

from argosy_core.rules.recovery import Notes
from argosy_core.rules.unitfile.spec import UnitSpec

from .hook import Hook


class PortsHook(Hook):
    """Chooses a free port wherever the unit file gives no number, and passes all ports in environment variables.

    Each port is in ``PORT_<NAME>``, and the first one is also in ``PORT``.
    """

    def allocate(self, spec: UnitSpec, notes: Notes) -> Notes:
        processes = self.context.ports.processes
        return replace(notes, ports={name: number or processes.free_port() for name, number in spec.ports})

    def variables(self, spec: UnitSpec, notes: Notes) -> dict[str, str]:
        variables = {f"PORT_{name.upper()}": str(port) for name, port in notes.ports.items()}
        if notes.ports:
            variables["PORT"] = str(next(iter(notes.ports.values())))
        return variables
