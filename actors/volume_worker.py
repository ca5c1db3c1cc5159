"""The volume worker executes the steps of moves and restores on this machine's volumes, for the leader.

1. The leader gets a *ticket* for a volume, which invalidates all earlier ones.
2. It confirms with a quorum that the step is still due, and requests it with that ticket. So a request that was
   delayed, or comes from a former leader, is refused.
3. The worker begins a *job*, which may take hours. The leader repeats its request until the job has ended.

If the leader crashes, the job goes on. The next leader waits for it if it requests the same step, but opens a stream
anew. If this host crashes, its tickets and jobs are gone, and the leader begins again with a new ticket. The staging
directory shows how far the work had come (see ``argosy/drivers/volumes/staging.py``).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from argosy_core.rules.disk_limits import backup_reserve
from argosy_core.rules.storage.snapshots import Snapshots, of_storage
from argosy_core.rules.volumes.pauses import Pauses
from kernel.actor import Actor, handles
from kernel.defects import report_if_defect
from kernel.errors import ArgosyError, BadRequest, Failed
from kernel.ports.backups import ListingProgress, Repository, Snapshot
from kernel.ports.protocols import Rng, Space, VolumeError, Volumes
from kernel.ports.replicated import Replicated, Stored
from transport.router import Router

from . import volume_pauses
from .backups.listings import FollowListing, ListingPage, Listings
from .blobs.kinds import VOLUME
from .blobs.pieces import Piece, Position
from .blobs.remote import RemoteStore
from .blobs.transfer import Transfer
from .images.messages import CLEANER, Clean, Cleaned
from .operator.command import Command
from .storage.messages import HOLD_S, MOUNTER, REPAIR_S, Connect, Hold, Release, Repair, Settle
from .volume_pauses import Quiesce, Resume
from .volume_steps import Mounted, Progress, Step, execute, execute_on_mount

#: The name of the actor on every machine.
WORKER = "volumes"
#: Seconds for which a request waits for the end of its step.
POLL_S = 1.0
#: Seconds between two checks during that wait.
_CHECK_S = 0.02
#: Seconds for which a ticket stays valid after its last use.
TICKET_S = 150.0
#: Seconds to wait for an answer about a repository, or about the snapshots of a volume.
LIST_S = 90.0
#: Seconds to wait for the removal of images.
ROOM_S = 120.0
#: The number of ids by which two machines recognize that they see the same repository.
_SAMPLE_IDS = 1000

#: The actions on the mount of a replicated volume.
_ON_MOUNT = ("copy-live", "copy-local", "copy-staged", "copy-back", "keep", "roll-back", "put-back", "copy-snapshot")
#: The actions on a replicated volume that need no mount.
_ON_STORAGE = ("mount", "unmount", "clone", "set-aside", "abandon", "fork")
#: The actions that need the volume's units to have stopped here, and those that belong to the stream of one ticket.
_EXCLUSIVE = ("send", "save", "empty", "switch", "undo", "delete", "rename", "borrow", "set-aside", *_ON_MOUNT[1:])
_OF_STREAM = ("send", "stage", "finish")


class NotNow(ArgosyError):
    """A request is out of date, or early; nothing was done."""

    code = "not_now"


class TakeTicket(Struct, frozen=True, tag="TakeTicket"):
    """Answer: a new ticket for a volume, which replaces the last one."""

    volume: str


class StreamPiece(Struct, frozen=True, tag="StreamPiece"):
    """Write the next piece of a stream; without data, read it.  ``offset`` exposes a lost or repeated request."""

    volume: str
    ticket: str
    offset: int
    data: bytes | None = None


class ListBackups(Struct, frozen=True, tag="ListBackups"):
    """Answer: the snapshots in a repository.

    Two ``restic init`` at once may leave keys that do not match.  So a request that may create the repository goes to
    the leader's worker, which forwards one at a time to ``machine``.
    """

    repository: Repository
    create: bool = False
    machine: str = ""
    #: The answer has only the lowest ids, and nothing else of their snapshots.
    is_sample: bool = False


class IdentifyRepository(Struct, frozen=True, tag="IdentifyRepository"):
    """Answer: restic's id of a repository, which must exist."""

    repository: Repository


class ChangeSnapshots(Struct, frozen=True, tag="ChangeSnapshots"):
    """Take and delete snapshots of a replicated volume.  Answer: :class:`Snapshots`."""

    volume: Stored
    take: str = ""
    delete: tuple[str, ...] = ()
    lists: bool = True  # otherwise the answer is empty: measuring snapshots takes long


class Inspect(Struct, frozen=True, tag="Inspect"):
    """Answer: :class:`Inspection`.  It changes nothing, so it needs no ticket."""

    volume: str
    operation: str = ""


class Inspection(Struct, frozen=True):
    """The disk of a volume, and whether it has the data that an operation has replaced."""

    space: Space
    keeps: bool


class MakeRoom(Struct, frozen=True, tag="MakeRoom"):
    """Remove warm copies and old images until ``size`` bytes fit, or a backup's copy.  Answer: whether any went."""

    volume: str
    size: int = 0


Request = (
    TakeTicket
    | MakeRoom
    | Step
    | StreamPiece
    | ListBackups
    | FollowListing
    | IdentifyRepository
    | ChangeSnapshots
    | Inspect
    | Quiesce
    | Resume
    | Repair
)


@dataclass(slots=True)
class _Job:
    """A step that was begun. Requests with the same ``key`` share it. Its ``outcome`` is None while it runs."""

    key: tuple[str, ...]
    outcome: Progress | BaseException | None = None


@dataclass(slots=True)
class _Access:
    """The ticket that may work on a volume, and the job in progress."""

    ticket: str = ""
    used: float = 0.0
    offset: int = 0
    job: _Job | None = None


class Workers:
    """An actor's client for the volume workers of all machines."""

    def __init__(self, actor: Actor, router: Router, here: str) -> None:
        self._actor = actor
        self._router = router
        self._here = here

    async def ask[T](self, machine: str, request: Request, kind: type[T], seconds: float) -> T:
        """Send a request to a machine's worker, and return its answer as the type ``kind``."""
        answer = await self._actor.ask(self._ref(machine, WORKER), _command(request), seconds)
        return msgspec.convert(answer, kind, builtin_types=(bytes,))

    async def ask_all(self, requests: Sequence[tuple[str, Request]], seconds: float) -> list[tuple[str, BaseException]]:
        """Send requests to machines at once; returns the machines that have failed, each with its error."""
        questions = [(self._ref(machine, WORKER), _command(request)) for machine, request in requests]
        answers = zip(requests, await self._actor.ask_all(questions, seconds), strict=True)
        return [(machine, answer) for (machine, _), answer in answers if isinstance(answer, BaseException)]

    async def backups(self, machine: str, repository: Repository, create: bool = False) -> list[Snapshot]:
        """Return the snapshots that a machine sees in a repository, which must be small enough for one answer."""
        return await self.ask(machine, ListBackups(repository, create), list[Snapshot], LIST_S)

    async def follow_listing(
        self, machine: str, repository: Repository, token: str, report: Callable[[ListingProgress], None]
    ) -> list[Snapshot]:
        """Return the snapshots in a repository of any size.  ``token`` must be unique."""
        snapshots: list[Snapshot] = []
        while True:
            page = await self.ask(machine, FollowListing(repository, token, len(snapshots)), ListingPage, LIST_S)
            snapshots += page.snapshots
            if page.is_last:
                return snapshots
            report(page.progress)

    async def sample(self, machine: str, repository: Repository, create: bool = False, through: str = "") -> set[str]:
        """Return some ids of a repository's snapshots.  ``through`` is the machine that forwards the request."""
        request = ListBackups(repository, create, machine if through else "", is_sample=True)
        return {snapshot.id for snapshot in await self.ask(through or machine, request, list[Snapshot], 2 * LIST_S)}

    async def identify(self, machine: str, repository: Repository) -> str:
        """Open a repository and return its id."""
        return await self.ask(machine, IdentifyRepository(repository), str, LIST_S)

    async def snapshots(self, machine: str, volume: Stored, take: str = "", delete: Iterable[str] = ()) -> Snapshots:
        """Have a machine take and delete snapshots of a replicated volume, and return those that it has then."""
        return await self.ask(machine, ChangeSnapshots(volume, take, tuple(delete)), Snapshots, LIST_S)

    async def inspect(self, machine: str, volume: str, operation: str = "") -> Inspection:
        """Return the space on a volume's disk, and whether it still has the data that ``operation`` has replaced."""
        return await self.ask(machine, Inspect(volume, operation), Inspection, LIST_S)

    def streams(self, machine: str, ticket: str) -> RemoteStore:
        """The stream that was opened on a machine with a ticket, as a source or a sink."""
        return RemoteStore(self._actor, self._ref(machine, "control"), VOLUME, ticket)

    def transfer(self, machine: str, ticket: str) -> Transfer:
        """A transfer into the stream that was opened on a machine with a ticket."""
        return Transfer(self._actor, VOLUME, self.streams(machine, ticket))

    def _ref(self, machine: str, path: str) -> object:
        ref = self._actor.system.find(path) if machine == self._here else self._router.ref(machine, path)
        if ref is None:
            raise Failed(f"the actor {path} does not run on this machine")
        return ref


def _command(request: Request) -> Command:
    return Command(WORKER, msgspec.to_builtins(request, builtin_types=(bytes,)))


class StreamStore:
    """This machine's open streams as a :class:`~actors.blobs.pieces.BlobStore`; the worker checks ticket and offset."""

    def __init__(self, workers: Workers, here: str, ticket: str) -> None:
        self._workers = workers
        self._here = here
        self._ticket = ticket

    async def read(self, positions: list[Position]) -> list[Piece]:
        """The next piece of each stream; an empty one ends it."""
        pieces = []
        for position in positions:
            data = await self._ask(StreamPiece(position.name, self._ticket, position.offset))
            pieces.append(Piece(position.name, position.offset, data, is_last=not data))
        return pieces

    async def write(self, pieces: list[Piece]) -> None:
        """Append to streams.  The step "finish" verifies the result."""
        for piece in pieces:
            await self._ask(StreamPiece(piece.name, self._ticket, piece.offset, piece.data))

    async def _ask(self, request: StreamPiece) -> bytes:
        return await self._workers.ask(self._here, request, bytes, VOLUME.timeout_s)


class VolumeWorker(Actor):
    """Runs one step at a time on each volume."""

    def __init__(
        self,
        machine: str,
        volumes: Volumes,
        rng: Rng,
        router: Router,
        replicated: Replicated | None = None,
        pauses: Pauses | None = None,
    ) -> None:
        super().__init__()
        self._volumes = volumes
        self._replicated = replicated
        self._pauses = pauses
        #: The operations whose replicated volumes are mounted here.
        self._holding: set[str] = set()
        self._rng = rng
        self._others = Workers(self, router, machine)
        self._accesses: dict[str, _Access] = {}
        #: The addresses of the repositories for which a request is being forwarded.
        self._opening: set[str] = set()
        self._listings = Listings(volumes)

    @handles(Command)
    async def _on_command(self, command: Command) -> Any:
        try:
            request: Request = msgspec.convert(command.args, Request, builtin_types=(bytes,))
        except msgspec.ValidationError as error:
            raise BadRequest(f"a request about a volume cannot be read: {error}") from None
        return msgspec.to_builtins(await self._answer(request), builtin_types=(bytes,))

    async def _answer(
        self, request: Request
    ) -> str | bool | Progress | bytes | list[Snapshot] | ListingPage | Snapshots | Inspection:
        if isinstance(request, TakeTicket):
            return self._new_ticket(request.volume)
        if isinstance(request, Step):
            return await self._step(request)
        if isinstance(request, StreamPiece):
            return await self._piece(request)
        if isinstance(request, ChangeSnapshots):
            return await self._on_storage(lambda port: _change_snapshots(port, request))
        if isinstance(request, Quiesce | Resume):
            return await volume_pauses.answer(self, self._replicated, self._pauses, request)
        if isinstance(request, Repair):
            return str(await self.ask(self.system.find(MOUNTER), request, REPAIR_S))
        if isinstance(request, MakeRoom):
            return await self._make_room(request)
        if isinstance(request, Inspect):
            return await self._call(lambda: _inspect(self._volumes, request))
        if isinstance(request, FollowListing):
            return await self._listings.follow(self, request)
        if isinstance(request, IdentifyRepository):
            return await self._call(lambda: self._volumes.repository_id(request.repository))
        return await self._list(request)

    async def _make_room(self, request: MakeRoom) -> bool:
        needed = request.size or await self._call(lambda: _room_for_backup(self._volumes, request.volume))
        has_removed = await self._call(lambda: self._volumes.make_room(request.volume, needed))
        if (cleaner := self.system.find(CLEANER)) is None:
            return has_removed
        cleaned: Cleaned = await self.ask(cleaner, Clean(needed=needed, only_superseded=True), ROOM_S)
        return has_removed or bool(cleaned.images)

    async def _list(self, request: ListBackups) -> list[Snapshot]:
        if request.machine:
            return await self._forward(request)
        if request.is_sample:
            ids = await self._call(lambda: sorted(self._volumes.snapshot_ids(request.repository, request.create)))
            return [Snapshot(snapshot, "", 0.0) for snapshot in ids[:_SAMPLE_IDS]]
        return await self._call(lambda: self._volumes.snapshots(request.repository, request.create))

    async def _forward(self, request: ListBackups) -> list[Snapshot]:
        """Pass a request on to its machine, one at a time for each repository, so that only one can create that."""
        address = request.repository.address
        while address in self._opening:
            await self.sleep(_CHECK_S)
        self._opening.add(address)
        try:
            return await self._others.ask(request.machine, replace(request, machine=""), list[Snapshot], LIST_S)
        finally:
            self._opening.discard(address)

    def _new_ticket(self, volume: str) -> str:
        """Replace a volume's ticket. A running job goes on, but the outcome of a finished one is forgotten."""
        job = self._accesses.get(volume, _Access()).job
        running = job if job is not None and job.outcome is None else None
        self._accesses[volume] = _Access(self._rng.token(), self.now(), job=running)
        return self._accesses[volume].ticket

    def _access(self, volume: str, ticket: str) -> _Access:
        """Renew a ticket and return its access. Raise :class:`NotNow` if it was replaced or has expired."""
        access = self._accesses.get(volume)
        if access is None or access.ticket != ticket or self.now() - access.used > TICKET_S:
            raise NotNow(f"the request about {volume} is out of date")
        access.used = self.now()
        return access

    async def _step(self, step: Step) -> Progress:
        """Begin a step unless it has begun. Return its result, or its progress if it has not ended within ``POLL_S``.

        Any other job on the volume is interrupted, and must end first.
        """
        key = (step.operation, step.action, step.ticket if step.action in _OF_STREAM else "")
        answer_at = self.now() + POLL_S
        while True:
            access = self._access(step.volume, step.ticket)
            job = access.job
            if job is None or (job.key != key and job.outcome is not None):
                job = access.job = self._begin(step, key)
            elif job.key != key:
                self._volumes.interrupt(step.volume)
            if job.key == key and job.outcome is not None:
                if isinstance(job.outcome, BaseException):
                    raise VolumeError(str(job.outcome))
                return job.outcome
            if self.now() >= answer_at:
                return Progress(
                    is_done=False, size=self._volumes.fetched(step.volume), effort=self._volumes.effort(step.volume)
                )
            await self.sleep(_CHECK_S)

    def _begin(self, step: Step, key: tuple[str, ...]) -> _Job:
        """Start the job of a step. Raise :class:`NotNow` if a unit is in its way, or its mount is gone."""
        running = [unit for unit in step.units if self.system.find(f"units/{unit}") is not None]
        if running and step.action in _EXCLUSIVE:
            raise NotNow(f"{running[0]} has not ended")
        if step.action in _ON_MOUNT and step.operation not in self._holding:
            raise NotNow("the volume is no longer mounted")
        if step.action != "finish":
            self._volumes.interrupt(step.volume)
        job = _Job(key)

        def ended(progress: Progress | None, error: BaseException | None) -> None:
            if error is not None and not isinstance(error, ValueError):  # That is a refusal, as of an unknown backup.
                report_if_defect(error)
            job.outcome = error or progress

        if step.mounted is not None and step.action in (*_ON_STORAGE, *_ON_MOUNT):
            self.start_task(self._run_on_mount(job, step, step.mounted))
        else:
            self._volumes.call(lambda: execute(self._volumes, step), self.in_turn(ended))
        return job

    async def _run_on_mount(self, job: _Job, step: Step, mounted: Mounted) -> None:
        """Run a job on a replicated volume: first the mounter's part of it, and then the blocking part."""
        try:
            if step.action == "mount":
                await self.ask(self.system.find(MOUNTER), Hold(mounted.volume, step.operation), HOLD_S)
                self._holding.add(step.operation)
            elif step.action == "unmount":
                self._holding.discard(step.operation)
                await self.ask(self.system.find(MOUNTER), Release(mounted.volume, step.operation), HOLD_S)
            elif step.action == "set-aside":  # what the units have not synced belongs in the snapshot
                if not await self.ask(self.system.find(MOUNTER), Settle(mounted.volume, mounted.stored), HOLD_S):
                    raise VolumeError(f"volume {mounted.volume} is still in use")
            elif step.action == "copy-snapshot":
                await self._copy_snapshot(step, mounted)
            elif step.action in _ON_STORAGE:
                await self.ask(self.system.find(MOUNTER), Connect(), HOLD_S)
            job.outcome = await self._on_storage(lambda port: execute_on_mount(self._volumes, port, step, mounted))
        except Exception as error:
            report_if_defect(error)
            job.outcome = error

    async def _copy_snapshot(self, step: Step, mounted: Mounted) -> None:
        """Fill a mounted volume from a snapshot of the volume ``copy_of``."""
        source = await self.ask(self.system.find(MOUNTER), Hold(step.copy_of, step.operation, step.snapshot), HOLD_S)
        try:
            await self._on_storage(lambda port: port.relax(mounted.stored))
            await self._on_storage(
                lambda port: self._volumes.copy_mount(step.volume, source, port.path(mounted.stored))
            )
        finally:
            await self.ask(self.system.find(MOUNTER), Release(step.copy_of, step.operation, step.snapshot), HOLD_S)

    async def _on_storage[T](self, work: Callable[[Replicated], T]) -> T:
        """Run blocking work on the replicated storage, outside the actor's thread."""
        port = self._replicated
        if port is None:
            raise VolumeError("this host cannot use replicated storage")
        done: T = await self.outcome(lambda done: port.call(lambda: work(port), done))
        return done

    async def _piece(self, piece: StreamPiece) -> bytes:
        """Write the next piece of a stream or, if the request has no data, read and return it."""
        access = self._access(piece.volume, piece.ticket)
        data = piece.data
        if piece.offset != access.offset:
            raise NotNow(f"a piece of {piece.volume} is out of order")
        access.offset = -1  # No other piece is accepted meanwhile, nor after a failure.
        if data is None:
            data = answer = await self._call(lambda: self._volumes.read(piece.ticket))
        else:
            answer = b""
            await self._call(lambda: self._volumes.write(piece.ticket, data))
        access.offset = piece.offset + len(data)
        return answer

    async def _call[T](self, work: Callable[[], T]) -> T:
        """Run blocking work on the local volumes, outside the actor's thread."""
        done: T = await self.outcome(lambda done: self._volumes.call(work, done))
        return done


def _room_for_backup(volumes: Volumes, volume: str) -> int:
    return volumes.measure(volume)[0] + backup_reserve(volumes.space(volume).size)


def _inspect(volumes: Volumes, request: Inspect) -> Inspection:
    if request.operation and not volumes.keeps(request.volume, request.operation):
        return Inspection(Space(0, 0), keeps=False)
    return Inspection(volumes.space(request.volume), keeps=True)


def _change_snapshots(storage: Replicated, request: ChangeSnapshots) -> Snapshots:
    for name in request.delete:
        storage.delete_snapshot(request.volume, name)
    if request.take:
        storage.take_snapshot(request.volume, request.take)
    return of_storage(storage.snapshots(request.volume) if request.lists else ())
