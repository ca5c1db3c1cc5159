"""The steps of which moves and restores consist, and the calls of the ports that execute each.

``volume_worker.py`` decides whether a step may run, and runs it outside its own thread.
"""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.parts import files_for
from argosy_core.rules.volumes import host_paths
from kernel.ports.backups import Repository
from kernel.ports.protocols import NotSaved, Room, VolumeError, Volumes
from kernel.ports.replicated import Replicated, Stored

Action = Literal[
    "measure",
    "find",
    "prepare",
    "send",
    "stage",
    "finish",
    "fetch",
    "adopt",
    "duplicate",
    "switch",
    "undo",
    "clean",
    "discard",
    "delete",
    "create",
    "rename",
    "mount",
    "unmount",
    "copy-live",
    "copy-local",
    "copy-staged",
    "copy-back",
    "keep",
    "roll-back",
    "put-back",
    "borrow",
    "clone",
    "set-aside",
    "abandon",
    "capture",
    "fork",
    "copy-snapshot",
    "stage-live",
    "stage-rest",
    "hold",
    "measure-freed",
    "read-through",
    "save",
    "empty",
]


class Mounted(Struct, frozen=True):
    """The replicated volume of an operation, and the name for a snapshot of the data that it replaces."""

    volume: str
    stored: Stored
    kept_as: str  # empty if that data is given up
    clone: str = ""


class Step(Struct, frozen=True, tag="Step"):
    """Begin a step, or keep waiting for it.  Answer: :class:`Progress`."""

    volume: str
    operation: str
    action: Action
    units: tuple[str, ...] = ()
    room: Room = Room(0)
    repository: Repository | None = None
    snapshot: str = ""
    ticket: str = ""
    copy_of: str = ""
    stamp: str = ""
    new_name: str = ""
    mounted: Mounted | None = None
    copies: dict[str, str] = {}  # of a capture: the original of each volume


class Progress(Struct, frozen=True):
    """The progress of a step, and its results."""

    is_done: bool = True
    size: int = 0  # bytes
    identity: str = ""  # of the volume's directory
    snapshot: str = ""
    is_shared: bool = False
    path: str = ""
    has_data: bool = False  # after a renaming
    warning: str | None = None  # about the snapshot
    effort: int = 0  # grows while the step reads or writes anything


def execute(volumes: Volumes, step: Step) -> Progress:
    """Execute a step.  It blocks, so it runs outside the actor's thread."""
    volume = step.volume
    operation = step.operation
    match step.action:
        case "measure" if host_paths.is_copy_of_path(volume, step.copy_of):
            return Progress(size=volumes.measure_path(step.copy_of))
        case "stage-live" | "stage-rest":
            volumes.copy_path(volume, operation, step.copy_of, "", step.action == "stage-live", step.stamp)
        case "measure":
            size, identity = volumes.measure(step.copy_of or volume)
            return Progress(size=size, identity=identity)
        case "find":
            assert step.repository is not None
            listed = volumes.snapshots(step.repository)
            try:
                found = files_for(listed, volume, step.snapshot)
            except ValueError as error:
                raise VolumeError(str(error)) from None
            return Progress(
                size=volumes.snapshot_size(step.repository, found.id), snapshot=found.id, warning=backups.warning(found)
            )
        case "prepare":
            is_shared = not volumes.prepare(volume, operation, step.room)
            warm_bytes = 0 if step.room.source else volumes.warm_bytes(volume)
            return Progress(size=warm_bytes, is_shared=is_shared, path=volumes.path(volume))
        case "send":
            volumes.send(volume, step.ticket)
        case "stage":
            volumes.stage(volume, operation, step.ticket)
        case "finish":
            volumes.finish(step.ticket)
        case "fetch":
            assert step.repository is not None
            volumes.fetch(volume, operation, step.repository, step.snapshot)
        case "adopt":
            volumes.adopt(volume, operation, step.snapshot)
        case "hold":
            assert step.repository is not None
            volumes.hold(step.repository, step.snapshot)
        case "measure-freed":
            return Progress(size=volumes.freed_bytes(volume))
        case "read-through":
            assert step.repository is not None
            return Progress(size=volumes.read_through(volume, step.repository, step.snapshot))
        case "save":
            assert step.repository is not None
            try:
                saved = volumes.save(volume, step.repository)
            except NotSaved as error:
                return Progress(warning=str(error))
            return Progress(snapshot=saved, size=volumes.snapshot_size(step.repository, saved) if saved else 0)
        case "empty":
            volumes.empty(volume, operation)
        case "duplicate":
            volumes.duplicate(volume, operation, step.copy_of, step.stamp)
        case "capture":
            volumes.capture(step.copies, operation, step.units)
        case "switch":
            volumes.switch(volume, operation, step.room.replaces)
        case "borrow":
            volumes.borrow(volume, operation, step.snapshot)
        case "undo":
            volumes.undo(volume, operation)
        case "clean":
            volumes.clean(volume, operation)
        case "discard":
            volumes.discard(volume, operation)
        case "create":
            volumes.create(volume)
        case "rename":
            return Progress(has_data=volumes.rename(volume, step.new_name))
        case "delete":
            volumes.delete(volume)
    return Progress()


def execute_on_mount(volumes: Volumes, storage: Replicated, step: Step, mounted: Mounted) -> Progress:
    """Execute a step on a replicated volume. It blocks, so it runs outside the actor's thread."""
    stored = mounted.stored

    def roll_back(name: str) -> None:
        volumes.track(step.volume, lambda keep_going: storage.roll_back(stored, name, keep_going))

    if step.action in ("copy-live", "copy-local", "copy-staged"):
        storage.relax(stored)
    match step.action:
        case "mount":
            return Progress(size=storage.usage(stored).used)
        case "copy-live" | "copy-local" if host_paths.is_copy_of_path(step.volume, step.copy_of):
            is_live = step.action == "copy-live"
            volumes.copy_path(step.volume, step.operation, step.copy_of, storage.path(stored), is_live, step.stamp)
        case "copy-live" | "copy-local":
            volumes.copy_to(step.volume, "", storage.path(stored), is_live=step.action == "copy-live")
        case "copy-staged":
            volumes.copy_to(step.volume, step.operation, storage.path(stored))
        case "copy-back":
            volumes.copy_from(step.volume, step.operation, storage.path(stored))
        case "keep" | "set-aside" if mounted.kept_as:
            storage.take_snapshot(stored, mounted.kept_as)
        case "clone":
            storage.clone(stored._replace(snapshot=step.snapshot), mounted.clone)
        case "fork":
            storage.fork(stored._replace(snapshot=step.snapshot), mounted.clone)
        case "abandon":
            storage.abandon(Stored(mounted.clone))
        case "roll-back":
            roll_back(step.snapshot)
        case "put-back" if mounted.kept_as in dict(storage.snapshots(stored)):  # Without it, nothing was written.
            roll_back(mounted.kept_as)
    return Progress()
