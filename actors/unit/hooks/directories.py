"""The hook that cleans up the runtime directories, PID file and cgroup of a unit that runs processes."""

from __future__ import annotations

from argosy_core.rules.unitfile import execution
from argosy_core.rules.unitfile.spec import UnitSpec

from ..drivers import ProcessDriver
from .hook import Hook


class DirectoriesHook(Hook):
    """Removes what a run has left on the machine. It prepares nothing: the shim or systemd creates these things."""

    driver = ProcessDriver

    def clean_up(self, spec: UnitSpec, is_restarting: bool) -> None:
        self.context.workload.handle.tidy(*execution.leftovers(spec, is_restarting))
