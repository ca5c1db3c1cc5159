"""Turns the work of one phase of an operation into requests to the machines' workers (``actors/volume_worker.py``).

This module handles local volumes, and ``replicated_work.py`` the others. Neither stores anything, so after a crash the
next attempt sends all requests of the phase again.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress

from msgspec.structs import replace

from argosy_core.rules.apps.data import volume_conversions as conversions
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.records import VolumeOperation, VolumePhase
from argosy_core.rules.storage.ledger import Ledger
from argosy_core.rules.volumes import emptying, kept
from argosy_core.rules.volumes.operations import Work, adopts_copy, is_in_place
from argosy_core.rules.wording import format_size
from kernel.defects import report_if_defect
from kernel.errors import code_of
from kernel.ports.backups import Repository, Snapshot
from kernel.ports.protocols import Room, VolumeError
from kernel.ports.replicated import Stored

from ...blobs import transfer
from ...blobs.pieces import Piece
from ...images.messages import UNAVAILABLE
from ...volume_steps import Action, Mounted, Progress, Step
from ...volume_worker import POLL_S, ROOM_S, MakeRoom, TakeTicket, Workers

#: Seconds to wait for a machine's answer.
ANSWER_S = POLL_S + 4.0
#: Steps that may take minutes with many files, and count as advancing for as long as their machine answers.
_UNMEASURED = ("measure", "measure-freed", "hold", "find", "finish", "switch", "empty")


class VolumeWork:
    """One attempt at the work of a phase.

    :class:`VolumeError` means that the work has failed. After any other error, its outcome is unknown.
    """

    def __init__(
        self,
        operation: VolumeOperation,
        workers: Workers,
        confirm: Callable[[int], Awaitable[None]],
        repository: Repository | None,
        ledger: Ledger = Ledger(),
    ) -> None:
        """``confirm(bytes copied)`` raises unless a quorum agrees that the work is still due."""
        self._operation = operation
        self._workers = workers
        self._confirm = confirm
        self._repository = repository
        self._ledger = ledger
        self._copied = 0
        #: A counter that grows whenever the machine is seen at work.
        self.effort = 0

    async def do(self, work: Work) -> VolumeOperation:
        """Do the work, and return the operation with what it has found out."""
        if work is Work.CHECK:
            return await (self._check_emptying() if self._operation.empties else self._check())
        if work is Work.COPY and self._operation.empties:
            return await self._save()
        for volume in self._operation.copied:
            if volume not in self._operation.shared:
                await self._work_on(volume, work)
        return self._operation

    async def _work_on(self, volume: str, work: Work) -> None:
        """Do any work other than the check on one volume."""
        operation = self._operation
        target = operation.target
        if work is Work.COPY:
            if operation.kind == "move":
                await self._copy(volume)
            elif not operation.returns:  # Kept data is on the target already.
                await self._stage(volume)
        elif work is Work.SWITCH:
            if operation.returns:
                await self._step(target, volume, "borrow")
            if operation.empties:
                await self._step(target, volume, "empty")
                await self._step(target, volume, "fetch")
            await self._step(target, volume, "switch", Room(0, replaces=operation.replaces))
        elif work is Work.UNDO:
            await self._step(target, volume, "undo")
        elif work is Work.TIDY_TARGET:
            has_kept_data = operation.kept_until and operation.replaces  # That lies in the staging directory.
            if not has_kept_data:
                await self._step(target, volume, "clean" if operation.phase is VolumePhase.DONE else "discard")
        else:
            await self._step(operation.source, volume, "delete")

    async def _stage(self, volume: str) -> None:
        """Copy a backup or another volume to the staging directory."""
        operation = self._operation
        try:
            action: Action = "adopt" if adopts_copy(operation) else "fetch"
            await self._step(operation.target, volume, "duplicate" if operation.copy_of else action)
        except VolumeError as error:
            if emptying.is_about_room(str(error)):
                raise VolumeError(f"{error}{self._advice()}") from None
            raise

    def _advice(self) -> str:
        """Return the end of an error for lack of room, which names ``--in-place`` if that suits the operation."""
        operation = self._operation
        return emptying.ADVICE if operation.repository and is_in_place(operation) and not operation.stored else ""

    async def open_import(self) -> str:
        """Open the stream of an import on the target; returns its ticket."""
        target = self._operation.target
        volume = conversions.incoming(self._operation)
        ticket = await self._ticket(target, volume)
        await self._step(target, volume, "stage", ticket=ticket)
        return ticket

    async def write_import(self, ticket: str, offset: int, data: bytes) -> None:
        """Append to the stream of an import.  Without data, verify what has arrived, and write it to the disk."""
        target = self._operation.target
        volume = conversions.incoming(self._operation)
        try:
            await self._workers.streams(target, ticket).write([Piece(volume, offset, data, is_last=not data)])
        except Exception as error:
            report_if_defect(error)
            raise self._named(target, error) from None
        if not data:
            await self._step(target, volume, "finish", ticket=ticket)

    async def _check(self) -> VolumeOperation:
        """Measure the data and prepare the target for it, and return the operation with the results."""
        operation = self._operation
        total_bytes = 0
        shared = []
        paths = {}
        snapshot = ""
        for volume in operation.copied:
            if self._ledger.active(volume):
                if operation.kind != "move":
                    raise VolumeError(f"{volume} has become a replicated volume; repeat the command")
                shared.append(volume)  # Only its home changes.
                continue
            if operation.is_automatic or volume in operation.pins:  # The volume may never have been created.
                await self._step(operation.source, volume, "create")
            operation, measured = await self._find(operation, volume)
            room = Room(total_bytes + measured.size, measured.identity, operation.replaces, volume in operation.private)
            if operation.repository:
                await self._make_room(volume, room.size)
            prepared = await self._prepare(volume, room)
            if operation.keeps and operation.replaces:
                operation = replace(operation, kept_bytes=(await self._step(operation.target, volume, "measure")).size)
            snapshot = measured.snapshot
            if not volume.startswith("/") and not is_in_place(operation):
                paths[volume] = prepared.path
            if prepared.is_shared:
                shared.append(volume)
            else:
                total_bytes += measured.size
        return replace(operation, total_bytes=total_bytes, shared=tuple(shared), paths=paths, snapshot_id=snapshot)

    async def _check_emptying(self) -> VolumeOperation:
        """Make sure that the backup can be read, and that it fits in the place of the present data."""
        if self._operation.is_read:
            return self._operation
        volume = self._operation.volume
        target = self._operation.target
        operation, found = await self._find(self._operation, volume)
        self._operation = replace(operation, snapshot_id=found.snapshot, total_bytes=found.size)
        await self._step(target, volume, "prepare", Room(0, replaces=True, is_private=volume in operation.private))
        await self._require_room()  # Reading may take hours, so the estimate is tried first.
        await self._step(target, volume, "hold")
        needed = await self._step(target, volume, "read-through")
        self._operation = replace(self._operation, total_bytes=needed.size)
        return replace(self._operation, growth=max(0, needed.size - await self._require_room()))

    async def _require_room(self, way_back_bytes: int = 0) -> int:
        """Raise an error unless the backup and the way back each fit into the empty volume. Return what that frees."""
        operation = self._operation
        freed = (await self._step(operation.target, operation.volume, "measure-freed")).size
        needed = max(operation.total_bytes, way_back_bytes)
        await self._make_room(operation.volume, needed + operation.promised_bytes - freed)
        space = (await self._workers.inspect(operation.target, operation.volume)).space
        if problem := emptying.lack_of_room(operation, freed, space.free, way_back_bytes):
            raise VolumeError(problem)
        return freed

    async def _save(self) -> VolumeOperation:
        """Back up the data that is about to be deleted, and return the operation with the way back to it."""
        operation = self._operation
        way_back = operation.way_back
        if way_back in operation.notes:  # A held operation repeats this phase, while others use the room already.
            return operation
        saved = Progress()
        if operation.saves:
            saved = await self._step(operation.target, operation.volume, "save")
            if saved.warning:
                raise VolumeError(emptying.about_failed_backup(saved.warning))
            way_back = way_back or emptying.way_back(operation, saved.snapshot)
        await self._step(operation.target, operation.volume, "hold")  # A deletion may have begun before the first.
        await self._require_room(saved.size)  # The repository may be on the same disk.
        return replace(operation, way_back=way_back, notes=(*operation.notes, way_back))

    async def _prepare(self, volume: str, room: Room) -> Progress:
        """Check that new data fits on the target, without bringing the disk to where kept data is deleted."""
        operation = self._operation
        advice = self._advice()
        try:
            prepared = await self._step(operation.target, volume, "prepare", room)
        except VolumeError as error:
            if advice and (emptying.is_about_room(str(error)) or await self._lacks_room(volume, room)):
                raise VolumeError(f"{error}{advice}") from None
            raise
        needed = room.size - prepared.size  # A warm copy has the rest.
        if operation.spares and needed > 0 and not prepared.is_shared:
            space = (await self._workers.inspect(operation.target, volume)).space
            reserve = 2 * kept.low_mark(space.size)
            if space.free - needed < reserve:
                await self._make_room(volume, room.size + reserve)
                space = (await self._workers.inspect(operation.target, volume)).space
            if space.free - needed < reserve:
                alternative = kept.NO_KEEP if operation.keeps else ""
                raise VolumeError(
                    f"on {operation.target_name}: {format_size(needed)} are needed, {format_size(space.free)} are "
                    f"free, and {format_size(reserve)} must stay free while the disk keeps data from before a restore; "
                    f"make room, for example with 'argosy volume snapshots VOLUME --delete NAME'{alternative}{advice}"
                )
        return prepared

    async def _make_room(self, volume: str, size: int) -> None:
        """Have warm copies and old images give way to a restore. If that fails, the check of the room decides."""
        if size > 0:
            with suppress(*UNAVAILABLE):
                await self._workers.ask(self._operation.target, MakeRoom(volume, size), bool, ROOM_S)

    async def _lacks_room(self, volume: str, room: Room) -> bool:
        """Return whether the target's disk is known to be too full for the new data."""
        try:
            return (await self._workers.inspect(self._operation.target, volume)).space.free < room.size
        except Exception as error:
            report_if_defect(error)
            return False

    async def _find(self, operation: VolumeOperation, volume: str) -> tuple[VolumeOperation, Progress]:
        """Measure the data for a volume; the operation gets a note if that is an unsafe backup."""
        if operation.kind == "move":
            return operation, await self._step(operation.source, volume, "measure")
        if operation.returns and not is_in_place(operation):  # It is in its place there, so nothing is copied.
            return operation, await self._step(operation.target, volume, "measure")
        if operation.returns:
            if not (await self._workers.inspect(operation.target, volume, operation.returns)).keeps:
                raise VolumeError(f"{operation.target_name} no longer has the data of {operation.snapshot}")
            return operation, Progress(snapshot=operation.snapshot)
        if operation.copy_of:
            return operation, await self._step(operation.target, volume, "measure")
        if operation.kind == "import":
            return operation, Progress(size=operation.total_bytes)
        if operation.snapshot_id and not operation.empties:  # A takeover's plan has found and measured it.
            return operation, Progress(size=operation.total_bytes, snapshot=operation.snapshot_id)
        found = await self._step(operation.target, volume, "find")
        warning = found.warning
        if warning is None:  # The machine is too old to tell whether the backup is safe.
            warning = backups.warning(Snapshot(found.snapshot, volume, 0.0))
        if warning:
            operation = replace(operation, notes=(*operation.notes, warning))
        return operation, found

    async def _copy(self, volume: str) -> None:
        """Stage a volume of the source on the target. The data passes through this host, one piece at a time."""
        source = self._operation.source
        target = self._operation.target
        source_ticket = await self._ticket(source, volume)
        target_ticket = await self._ticket(target, volume)
        await self._step(source, volume, "send", ticket=source_ticket)
        await self._step(target, volume, "stage", ticket=target_ticket)
        copied_before = self._copied

        async def report(progress: transfer.Progress) -> bool:
            self._copied = copied_before + progress.written_bytes
            await self._confirm(self._copied)
            return True

        sources = [self._workers.streams(source, source_ticket)]
        try:
            await self._workers.transfer(target, target_ticket).run([volume], sources, report)
        except transfer.Unavailable as error:
            raise self._named(source, error.cause or error) from None
        except Exception as error:
            report_if_defect(error)
            raise self._named(target, error) from None
        await self._step(target, volume, "finish", ticket=target_ticket)

    async def _ticket(self, machine: str, volume: str) -> str:
        """Get a new ticket for a volume, after which its machine refuses all requests with earlier ones."""
        return await self._workers.ask(machine, TakeTicket(volume), str, ANSWER_S)

    async def _step(
        self, machine: str, volume: str, action: Action, room: Room = Room(0), ticket: str = ""
    ) -> Progress:
        """Have a machine take one action, and return its result.

        The request is repeated until the action has ended. Each time, a quorum first confirms that the work is due.
        """
        operation = self._operation
        step = Step(
            volume=volume,
            operation=operation.id,
            action=action,
            units=operation.units,
            room=room,
            repository=self._repository,
            snapshot=operation.returns or operation.snapshot_id or operation.snapshot,
            ticket=ticket or await self._ticket(machine, volume),
            copy_of=operation.copy_of,
            stamp=operation.stamp,
            mounted=self._replicated_volume(),
        )
        last_effort = 0
        while True:
            await self._confirm(self._copied)
            try:
                progress = await self._workers.ask(machine, step, Progress, ANSWER_S)
            except Exception as error:
                report_if_defect(error)
                raise self._named(machine, error) from None
            if progress.is_done:
                return progress
            self._copied = max(self._copied, progress.size)
            if progress.effort > last_effort or action in _UNMEASURED:
                self.effort += 1
            last_effort = progress.effort

    def _replicated_volume(self) -> Mounted | None:
        """Describe the operation's replicated volume for a worker, if it has one."""
        operation = self._operation
        if not operation.stored:
            return None
        record = conversions.record_of(operation, self._ledger)
        stored = record.stored if record is not None else Stored(operation.stored)
        kept_as = "" if operation.discards else conversions.safety_snapshot(operation)
        return Mounted(operation.volume, stored, kept_as, operation.clone)

    def _named(self, machine: str, error: Exception) -> Exception:
        """Add the machine's name to its error."""
        name = self._operation.target_name if machine == self._operation.target else self._operation.source_name
        return VolumeError(f"on {name}: {error}") if code_of(error) == VolumeError.code else error
