"""Notes which host paths hold data, and reports those for which a unit of this machine is waiting."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial

from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import missing_paths
from argosy_core.rules.volumes.missing_paths import PathMemory
from kernel.actor import Actor, handles
from kernel.errors import Failed

#: The name of the actor on every machine.
PATH_WATCH = "path-watch"
#: Seconds between two looks at the paths that have had no data yet.
LOOK_S = 10.0
#: Seconds between two checks whether another look at the same path has ended.
_TURN_S = 0.02


@dataclass(frozen=True, slots=True)
class CheckPath:
    """Ask: has this path held data, and is missing now?"""

    path: str


class PathWatch(Actor):
    """Looks at a path that is known to hold data only before a start, so that an idle disk can sleep."""

    def __init__(self, port: PathMemory, specs: Callable[[], Iterable[UnitSpec]]) -> None:
        """``specs`` returns the units of this machine."""
        super().__init__()
        self._port = port
        self._specs = specs
        self._looking: set[str] = set()
        self._missed_at: dict[str, float] = {}

    def on_start(self) -> None:
        """Begin to look for new data."""
        self.every(LOOK_S, self._look_for_data)

    def _look_for_data(self) -> None:
        for path in sorted({path for spec in self._specs() for path in missing_paths.guarded(spec)}):
            if not self._port.knows(path) and path not in self._looking:
                self.start_task(self._look(path))
        # A unit that is still waiting has asked again by now.
        self._missed_at = {path: moment for path, moment in self._missed_at.items() if self.now() - moment < LOOK_S}
        self._report()

    @handles(CheckPath)
    async def _on_check(self, message: CheckPath) -> bool:
        path = message.path
        deadline = self.now() + LOOK_S
        while path in self._looking:  # a share that hangs must not take one thread after another
            if self.now() > deadline:
                raise Failed(f"the file system of {path} does not answer")
            await self.sleep(_TURN_S)
        if is_missing := await self._look(path):
            self._missed_at[path] = self.now()
        else:
            self._missed_at.pop(path, None)
        self._report()
        return is_missing

    async def _look(self, path: str) -> bool:
        self._looking.add(path)
        try:
            return bool(await self.outcome(partial(self._port.look, path)))
        finally:
            self._looking.discard(path)

    def _report(self) -> None:
        self.system.problems.report("host-paths", missing_paths.problem(self._missed_at))
