"""The hook that mounts a unit's replicated volumes."""

from __future__ import annotations

import posixpath
from dataclasses import replace
from functools import partial

import msgspec

from argosy_core.rules.causes import Cause
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.container.replicated import with_folders
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.unitfile.volumes import mounted_volumes
from argosy_core.rules.volumes.partitions import followed
from argosy_core.rules.volumes.usage import asked_for
from argosy_core.rules.workloads import Process
from kernel.ports.replicated import StorageError, Stored

from ...storage.messages import HOLD_S, MOUNTER, Hold
from .hook import Hook, Waiter


class VolumesHook(Hook):
    """Has the replicated volumes mounted on the machine before each run, and binds them into the unit.

    Their folders take the place of the local volumes with the same names.
    """

    is_patient = True
    waits_for = Cause.STORAGE

    def _folders(self) -> dict[str, str]:
        """Return the folder on this machine at which each of the unit's replicated volumes is mounted."""
        port = self.context.ports.replicated
        mounts = self.context.workload.notes.mounts
        if port is None and mounts:
            raise ValueError("this host cannot mount replicated volumes")
        return {volume: port.path(Stored(name)) for volume, name in mounts} if port is not None else {}

    async def prepare(self, spec: UnitSpec, waiter: Waiter) -> None:
        folders = self._folders()
        unreplicated = set(asked_for(spec)).intersection(mounted_volumes(spec)).difference(spec.volumes, folders)
        if unreplicated:
            raise ValueError(f"its volume {min(unreplicated)} is not a shared one; see 'argosy volume list'")
        if folders and spec.has_dynamic_user:
            raise ValueError("DynamicUser= excludes replicated volumes: the files need one owner on all machines")
        for volume in folders:
            await waiter.retry(partial(self._hold, volume), f"its volume {volume} is not mounted yet")

    async def _hold(self, volume: str) -> None:
        """Ask the machine's mounter to mount a volume and keep it mounted. Raise an error if it is not mounted yet."""
        mounter = self.context.system.find(MOUNTER)
        if mounter is None:
            raise StorageError("the host is starting")
        await self.context.turns.ask(mounter, Hold(volume), HOLD_S)

    def complete(self, spec: UnitSpec, run: ContainerRun) -> ContainerRun:
        folders = self._folders()
        if self.context.workload.notes.follows_storage:
            # The container may run for as long as these mounts accept its writes.
            mount_points = sorted(posixpath.dirname(folders[volume]) for volume in followed(spec, folders))
            run = replace(run, follows=tuple(mount_points))
        return with_folders(run, folders) if folders else run

    def complete_process(self, process: Process) -> Process:
        binds = tuple((folder, path) for path, folder in sorted(self._folders().items()) if path.startswith("/"))
        return replace(process, setup=msgspec.structs.replace(process.setup, binds=binds)) if binds else process
