"""The runtime directories, PID file and control group of a unit that runs processes."""

from __future__ import annotations

from fleet.unitfile import execution
from fleet.unitfile.spec import UnitSpec

from ..drivers import ProcessDriver
from .hook import Hook


class DirectoriesHook(Hook):
    """Removes them after a run.  The shim or systemd creates them when it runs a command."""

    driver = ProcessDriver

    def clean_up(self, spec: UnitSpec, is_restarting: bool) -> None:
        self.context.workload.handle.tidy(*execution.leftovers(spec, is_restarting))
