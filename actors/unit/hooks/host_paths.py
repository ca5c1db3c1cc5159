"""The hook that keeps a container from starting while a host path that held its data is missing."""

from __future__ import annotations

from functools import partial

from argosy_core.rules.causes import Cause
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import missing_paths
from kernel.errors import Failed

from ...local.path_watch import LOOK_S, PATH_WATCH, CheckPath
from .hook import Hook, Waiter


class HostPathsHook(Hook):
    """Delays the start until the path is back, because the engine would create an empty directory in its place."""

    is_patient = True
    waits_for = Cause.STORAGE

    async def prepare(self, spec: UnitSpec, waiter: Waiter) -> None:
        if self.context.ports.paths is not None and (paths := missing_paths.guarded(spec)):
            await waiter.retry(partial(self._check, paths), "it would start without its data")

    async def _check(self, paths: list[str]) -> None:
        """Raise :class:`Failed` if a path is missing.  All are checked, so that the machine reports them together."""
        watch = self.context.system.find(PATH_WATCH)
        if watch is None:
            raise Failed("the host is starting")
        missing = [path for path in paths if await self.context.turns.ask(watch, CheckPath(path), 3 * LOOK_S)]
        for path in missing:
            raise Failed(f"the host path {path} is missing; {missing_paths.remedy(path, self.context.here.name)}")
