"""The work of operations on a replicated volume, and of copies of host paths.  All of it happens on their target."""

from __future__ import annotations

from msgspec.structs import replace

from argosy_core.rules.apps.data import volume_conversions as conversions
from argosy_core.rules.records import VolumeOperation, VolumePhase
from argosy_core.rules.volumes.operations import Work, copies_path
from kernel.ports.protocols import Room

from ...volume_steps import Action, Progress
from .volume_work import VolumeWork


class _ReplicatedWork(VolumeWork):
    async def _here(self, action: Action, room: Room = Room(0)) -> Progress:
        """Take an action on the target, on the local data or on the mount."""
        operation = self._operation
        volume = operation.volume if operation.conversion else conversions.incoming(operation)
        return await self._step(operation.target, volume, action, room)

    async def _mounted(self, *actions: Action) -> None:
        """Mount the volume, and take these actions on it.

        Each is confirmed after the mount, so a machine that is replaced later is also fenced.
        """
        await self._here("mount")
        for action in actions:
            await self._here(action)


class Replicating(_ReplicatedWork):
    """Copies a local volume while its units run, and the difference once they have stopped."""

    async def do(self, work: Work) -> VolumeOperation:
        """Do the work; returns the operation with the results."""
        if work is Work.CHECK:
            await self._here("create")  # Its unit may never have started.
            return replace(self._operation, total_bytes=(await self._here("measure")).size)
        if work is Work.COPY:
            await self._mounted("copy-live")
        elif work is Work.SWITCH:
            await self._mounted("copy-local", "unmount")
        elif work is Work.TIDY_TARGET:
            await self._here("delete" if self._operation.phase is VolumePhase.DONE else "unmount")
        return self._operation


class Localizing(_ReplicatedWork):
    """Copies a replicated volume to the machine's disk while its units are stopped."""

    async def do(self, work: Work) -> VolumeOperation:
        """Do the work; returns the operation with the results."""
        operation = self._operation
        if work is Work.CHECK:
            size = (await self._here("mount")).size
            await self._prepare(operation.volume, Room(size))
            return replace(operation, total_bytes=size)
        if work is Work.COPY:
            await self._mounted("copy-back", "unmount")
        elif work is Work.SWITCH:
            await self._here("switch")
        elif work is Work.TIDY_TARGET:
            await self._here("clean" if operation.phase is VolumePhase.DONE else "discard")
            await self._here("unmount")
        return operation


class Filling(_ReplicatedWork):
    """Gives a replicated volume the files of a backup, of an import, or of one of its snapshots.

    A backup or an import is first staged on the target's disk. The switch snapshots the present data, if there is any,
    and then writes into the volume. A crash then leaves a mixture, which no unit may mount until the switch has been
    repeated, or undone from that snapshot.
    """

    async def do(self, work: Work) -> VolumeOperation:
        """Do the work; returns the operation with the results."""
        operation = self._operation
        is_snapshot = operation.kind == "restore" and not operation.repository
        if work is Work.CHECK and operation.creates is None:
            await self._mounted("unmount")  # A volume that cannot be mounted could not be rolled back either.
        if work is Work.CHECK and is_snapshot:
            return replace(operation, snapshot_id=operation.snapshot)
        if work is Work.CHECK:
            operation, found = await self._find(operation, operation.volume)
            await self._prepare(conversions.incoming(operation), Room(found.size))
            return replace(operation, total_bytes=found.size, snapshot_id=found.snapshot)
        if work is Work.COPY and not is_snapshot:
            await self._here("duplicate" if operation.copy_of else "fetch")
        elif work is Work.SWITCH and operation.creates is not None:
            await self._mounted("copy-staged", "unmount")
        elif work is Work.SWITCH:
            await self._mounted("unmount")  # What the units have not synced belongs in the snapshot.
            await self._mounted("keep", "roll-back" if is_snapshot else "copy-staged", "unmount")
        elif work is Work.UNDO:
            await self._mounted("put-back", "unmount")
        elif work in (Work.TIDY_TARGET, Work.TIDY_FORMER):
            machine = operation.target if work is Work.TIDY_TARGET else operation.leftovers[0]
            await self._step(machine, conversions.incoming(operation), "discard")
            await self._step(machine, conversions.incoming(operation), "unmount")
        return operation


class Cloning(_ReplicatedWork):
    """Returns a block volume to a snapshot, by giving its record the name of a clone of that snapshot.

    That happens in the transaction that ends the operation, so after a crash the volume has either all of its old data
    or all of the snapshot's.
    """

    async def do(self, work: Work) -> VolumeOperation:
        """Do the work; returns the operation with the results."""
        operation = self._operation
        if work is Work.COPY:
            await self._here("clone")
        elif work is Work.SWITCH:
            await self._here("set-aside")
        elif work is Work.TIDY_TARGET and operation.phase is VolumePhase.FAILED:
            await self._here("abandon")
        return replace(operation, snapshot_id=operation.snapshot)


class _CopyingPath(VolumeWork):
    """Copies a directory of the machine into a new volume while it is in use, and the difference once it is not."""

    async def do(self, work: Work) -> VolumeOperation:
        """Do the work; returns the operation with the results."""
        operation = self._operation
        if work is Work.CHECK:
            size = (await self._step(operation.target, operation.volume, "measure")).size
            if not operation.stored:
                await self._prepare(operation.volume, Room(size))
            return replace(operation, total_bytes=size)
        for action in self._actions(work):
            await self._step(operation.target, operation.volume, action)
        return operation

    def _actions(self, work: Work) -> tuple[Action, ...]:
        is_replicated = bool(self._operation.stored)
        if work is Work.COPY:
            return ("mount", "copy-live") if is_replicated else ("stage-live",)
        if work is Work.SWITCH:
            return ("mount", "copy-local", "unmount") if is_replicated else ("stage-rest", "switch")
        if is_replicated:
            return ("unmount",)
        return ("clean",) if self._operation.phase is VolumePhase.DONE else ("discard",)


def work_of(operation: VolumeOperation) -> type[VolumeWork]:
    """Return the class that does the work of an operation."""
    if copies_path(operation):
        return _CopyingPath
    if operation.conversion:
        return Replicating if operation.conversion == "replicate" else Localizing
    if operation.clone:
        return Cloning
    return Filling if operation.stored else VolumeWork
