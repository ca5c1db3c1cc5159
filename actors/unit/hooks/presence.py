"""The hook that keeps a unit from starting if one of its local volumes has disappeared from the machine."""

from __future__ import annotations

from functools import partial

from argosy_core.rules.causes import Cause
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.unitfile.volumes import mounted_volumes
from argosy_core.rules.volumes import presence
from kernel.errors import Failed

from ...local.volume_watch import LOOK_S, VOLUME_WATCH, CheckVolumes, NoteVolumes
from .hook import Hook, Waiter


class PresenceHook(Hook):
    """Delays the start for as long as a local volume that existed on this machine is missing.

    Otherwise the engine or systemd would create an empty volume in its place, and the unit would run without its data.
    """

    is_patient = True
    waits_for = Cause.STORAGE

    def _volumes(self, spec: UnitSpec) -> tuple[str, ...]:
        """Return the local volumes that the unit mounts, or none if this machine keeps no record of its volumes."""
        if self.context.ports.presence is None:
            return ()
        replicated = dict(self.context.workload.notes.mounts)
        return tuple(volume for volume in mounted_volumes(spec) if volume in spec.volumes and volume not in replicated)

    async def prepare(self, spec: UnitSpec, waiter: Waiter) -> None:
        volumes = self._volumes(spec)
        if volumes:
            await waiter.retry(partial(self._check, volumes), "it would start without its data")

    async def _check(self, volumes: tuple[str, ...]) -> None:
        """Raise :class:`Failed` if one of the volumes has disappeared, or if that cannot be checked yet."""
        watch = self.context.system.find(VOLUME_WATCH)
        if watch is None:
            raise Failed("the host is starting")
        missing = await self.context.turns.ask(watch, CheckVolumes(volumes), 3 * LOOK_S)
        for volume in missing:
            raise Failed(f"its volume {volume} has disappeared from this machine; {presence.remedy(volume)}")

    def clean_up(self, spec: UnitSpec, is_restarting: bool) -> None:
        """Have the machine record its volumes now, because a short run may have created one since the last scan."""
        if not self._volumes(spec):
            return
        watch = self.context.system.find(VOLUME_WATCH)
        if watch is not None:
            watch.offer(NoteVolumes())
