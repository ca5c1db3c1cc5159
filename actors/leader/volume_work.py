"""The work of one phase of an operation on volumes, as requests to the machines' workers."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from msgspec.structs import replace

from fleet.records import VolumeOperation, VolumePhase
from fleet.sizes import format_size
from fleet.storage import conversions
from fleet.storage.ledger import Ledger
from fleet.volumes import backups, kept
from fleet.volumes.operations import Work, is_in_place
from kernel.backups import Repository, Snapshot
from kernel.errors import code_of
from kernel.ports import Room, VolumeError
from kernel.replicated import Stored

from ..blobs import transfer
from ..blobs.pieces import Piece
from ..volume_worker import POLL_S, Action, Mounted, Progress, Step, TakeTicket, Workers

#: Seconds to wait for a machine's answer.
ANSWER_S = POLL_S + 4.0
#: Steps that may take minutes with many files, and count as advancing for as long as their machine answers.
_UNMEASURED = ("measure", "find", "finish", "switch")


class VolumeWork:
    """One attempt.  It raises :class:`VolumeError` if a machine has failed; after any other error that is unknown."""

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
        #: grows whenever the machine is seen at work
        self.effort = 0

    async def do(self, work: Work) -> VolumeOperation:
        """Do the work; returns the operation with the results."""
        operation = self._operation
        if work is Work.CHECK:
            return await self._check()
        action: Action = "clean" if operation.phase is VolumePhase.DONE else "discard"
        for volume in operation.copied:
            if volume in operation.shared:
                continue
            if work is Work.COPY and operation.kind == "move":
                await self._copy(volume)
            elif work is Work.COPY:
                if not operation.returns:
                    await self._step(operation.target, volume, "duplicate" if operation.copy_of else "fetch")
            elif work is Work.SWITCH:
                if operation.returns:
                    await self._step(operation.target, volume, "borrow")
                await self._step(operation.target, volume, "switch", Room(0, replaces=operation.replaces))
            elif work is Work.UNDO:
                await self._step(operation.target, volume, "undo")
            elif work is Work.TIDY_TARGET:
                if not operation.kept_until or not operation.replaces:
                    await self._step(operation.target, volume, action)
            else:
                await self._step(operation.source, volume, "delete")
        return operation

    async def open_import(self) -> str:
        """Open the stream of an import on the target; returns its ticket."""
        target, volume = self._operation.target, conversions.incoming(self._operation)
        ticket = await self._ticket(target, volume)
        await self._step(target, volume, "stage", ticket=ticket)
        return ticket

    async def write_import(self, ticket: str, offset: int, data: bytes) -> None:
        """Append to the stream of an import.  Without data, verify what has arrived, and write it to the disk."""
        target, volume = self._operation.target, conversions.incoming(self._operation)
        try:
            await self._workers.streams(target, ticket).write([Piece(volume, offset, data, is_last=not data)])
        except Exception as error:
            raise self._named(target, error) from None
        if not data:
            await self._step(target, volume, "finish", ticket=ticket)

    async def _check(self) -> VolumeOperation:
        operation, total, shared, paths, snapshot = self._operation, 0, [], {}, ""
        for volume in operation.copied:
            if self._ledger.active(volume):
                if operation.kind != "move":
                    raise VolumeError(f"{volume} has become a replicated volume; repeat the command")
                shared.append(volume)  # only its home changes
                continue
            if operation.is_automatic or volume in operation.pins:  # the volume may never have been created
                await self._step(operation.source, volume, "create")
            operation, found = await self._find(operation, volume)
            room = Room(total + found.size, found.identity, operation.replaces, volume in operation.private)
            prepared = await self._prepare(volume, room)
            if operation.keeps and operation.replaces:
                operation = replace(operation, kept_bytes=(await self._step(operation.target, volume, "measure")).size)
            snapshot = found.snapshot
            if not volume.startswith("/") and not is_in_place(operation):
                paths[volume] = prepared.path
            if prepared.is_shared:
                shared.append(volume)
            else:
                total += found.size
        return replace(operation, total_bytes=total, shared=tuple(shared), paths=paths, snapshot_id=snapshot)

    async def _prepare(self, volume: str, room: Room) -> Progress:
        """Check that new data fits on the target, without bringing the disk to where kept data is deleted."""
        operation = self._operation
        prepared = await self._step(operation.target, volume, "prepare", room)
        if operation.spares and room.size and not prepared.is_shared:
            space = (await self._workers.inspect(operation.target, volume)).space
            if space.free - room.size < (reserve := 2 * kept.low_mark(space.size)):
                alternative = kept.NO_KEEP if operation.keeps else ""
                raise VolumeError(
                    f"on {operation.target_name}: {format_size(room.size)} are needed, {format_size(space.free)} are "
                    f"free, and {format_size(reserve)} must stay free while the disk keeps data from before a restore; "
                    f"make room, for example with 'argosy volume snapshots VOLUME --delete NAME'{alternative}"
                )
        return prepared

    async def _find(self, operation: VolumeOperation, volume: str) -> tuple[VolumeOperation, Progress]:
        """Measure the data for a volume; the operation gets a note if that is an unsafe backup."""
        if operation.kind == "move":
            return operation, await self._step(operation.source, volume, "measure")
        if operation.returns and not is_in_place(operation):  # it is in its place there, so nothing is copied
            return operation, await self._step(operation.target, volume, "measure")
        if operation.returns:
            if not (await self._workers.inspect(operation.target, volume, operation.returns)).keeps:
                raise VolumeError(f"{operation.target_name} no longer has the data of {operation.snapshot}")
            return operation, Progress(snapshot=operation.snapshot)
        if operation.copy_of:
            return operation, await self._step(operation.target, volume, "measure")
        if operation.kind == "import":
            return operation, Progress(size=operation.total_bytes)
        found = await self._step(operation.target, volume, "find")
        unknown = backups.warning(Snapshot(found.snapshot, volume, 0.0))
        if warning := unknown if found.warning is None else found.warning:
            operation = replace(operation, notes=(*operation.notes, warning))
        return operation, found

    async def _copy(self, volume: str) -> None:
        """The data passes through this host, one piece at a time."""
        source, target = self._operation.source, self._operation.target
        reading, writing = await self._ticket(source, volume), await self._ticket(target, volume)
        await self._step(source, volume, "send", ticket=reading)
        await self._step(target, volume, "stage", ticket=writing)
        copied_before = self._copied

        async def report(progress: transfer.Progress) -> bool:
            self._copied = copied_before + progress.written_bytes
            await self._confirm(self._copied)
            return True

        sources = [self._workers.streams(source, reading)]
        try:
            await self._workers.transfer(target, writing).run([volume], sources, report)
        except transfer.Unavailable as error:
            raise self._named(source, error.cause or error) from None
        except Exception as error:
            raise self._named(target, error) from None
        await self._step(target, volume, "finish", ticket=writing)

    async def _ticket(self, machine: str, volume: str) -> str:
        return await self._workers.ask(machine, TakeTicket(volume), str, ANSWER_S)

    async def _step(
        self, machine: str, volume: str, action: Action, room: Room = Room(0), ticket: str = ""
    ) -> Progress:
        operation, progress = self._operation, Progress(is_done=False)
        ticket = ticket or await self._ticket(machine, volume)
        snapshot = operation.returns or operation.snapshot_id or operation.snapshot
        step = Step(volume, operation.id, action, operation.units, room, self._repository, snapshot, ticket)
        step = replace(step, copy_of=operation.copy_of, stamp=operation.stamp)
        if operation.stored:
            record = conversions.record_of(operation, self._ledger)
            stored = record.stored if record is not None else Stored(operation.stored)
            kept_as = "" if operation.discards else conversions.safety_snapshot(operation)
            step = replace(step, mounted=Mounted(operation.volume, stored, kept_as, operation.clone))
        while not progress.is_done:
            await self._confirm(self._copied)
            effort = progress.effort
            try:
                progress = await self._workers.ask(machine, step, Progress, ANSWER_S)
            except Exception as error:
                raise self._named(machine, error) from None
            if not progress.is_done:
                self._copied = max(self._copied, progress.size)
                self.effort += progress.effort > effort or action in _UNMEASURED
        return progress

    def _named(self, machine: str, error: Exception) -> Exception:
        """Add the machine's name to its error."""
        name = self._operation.target_name if machine == self._operation.target else self._operation.source_name
        return VolumeError(f"on {name}: {error}") if code_of(error) == VolumeError.code else error
