"""The local volumes of a unit must not have disappeared."""

from __future__ import annotations

from functools import partial

from fleet.causes import Cause
from fleet.unitfile.spec import UnitSpec
from fleet.volumes import presence
from fleet.volumes.usage import mounted
from kernel.errors import Failed

from ...local.volume_watch import LOOK_S, VOLUME_WATCH, CheckVolumes, NoteVolumes
from .hook import Hook, Waiter


class PresenceHook(Hook):
    """Holds a start back, since the engine or systemd would create an empty volume in the place of a missing one."""

    is_patient = True
    waits_for = Cause.STORAGE

    def _volumes(self, spec: UnitSpec) -> tuple[str, ...]:
        if self.context.ports.presence is None:
            return ()
        replicated = dict(self.context.workload.notes.mounts)
        return tuple(volume for volume in mounted(spec) if volume in spec.volumes and volume not in replicated)

    async def prepare(self, spec: UnitSpec, waiter: Waiter) -> None:
        if volumes := self._volumes(spec):
            await waiter.retry(partial(self._check, volumes), "it would start without its data")

    async def _check(self, volumes: tuple[str, ...]) -> None:
        if (watch := self.context.system.find(VOLUME_WATCH)) is None:
            raise Failed("the host is starting")
        for volume in await self.context.turns.ask(watch, CheckVolumes(volumes), 3 * LOOK_S):
            raise Failed(f"its volume {volume} has disappeared from this machine; {presence.remedy(volume)}")

    def clean_up(self, spec: UnitSpec, is_restarting: bool) -> None:
        """A short run may have created a volume since the last look."""
        if self._volumes(spec) and (watch := self.context.system.find(VOLUME_WATCH)) is not None:
            watch.offer(NoteVolumes())
