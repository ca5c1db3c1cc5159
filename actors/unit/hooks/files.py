"""The hook that provides the files that were uploaded with a unit (``File=``), by copying them from the store."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.files import layout
from argosy_core.rules.files.archive import PIECE_BYTES, PIECES_MAX
from argosy_core.rules.files.layout import Done, UnitFolders
from argosy_core.rules.recovery import Notes
from argosy_core.rules.unitfile.directives.files import CONTAINER_FOLDER, SYNCED
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.workloads import Process

from ..messages import IsOutdated, ReadPiece
from .hook import Hook, Waiter

#: The seconds to wait for an answer from the machine actor, which may itself be waiting for a slow voter.
READ_TIMEOUT_S = 25.0


class FilesHook(Hook):
    """Writes a unit's files to the machine's disk before a run, and mounts them into its container.

    The files are kept for an automatic restart, so that the unit can restart while the cluster has no quorum.
    """

    def applies_to(self, spec: UnitSpec) -> bool:
        return bool(spec.files)

    @property
    def _folders(self) -> UnitFolders:
        assert self.context.ports.files is not None, "a host that runs units has this port"
        return self.context.ports.files

    async def prepare(self, spec: UnitSpec, waiter: Waiter) -> None:
        """Download the unit's files and write them to the disk, unless the right versions are there already."""
        unit = self.context.unit
        delivery = layout.delivery_of(spec)
        if await self._on_disk(partial(self._folders.has, unit, delivery), waiter):
            return
        pieces: dict[str, list[bytes]] = {}
        for file, version in delivery.files:
            if version not in pieces:
                pieces[version] = await self._read(file.source, version, waiter)
        synced = layout.synced_versions(spec)
        if synced:
            _, first_version = synced[0]
            application = first_version.partition("/")[0]
            question = IsOutdated(application, spec.name.full)
            ask = partial(self.context.turns.ask, self.context.machine, question, READ_TIMEOUT_S)
            delivery = replace(delivery, is_outdated=await waiter.retry(ask, "its files cannot be read yet"))
        await self._on_disk(partial(self._folders.write, unit, delivery, pieces), waiter)

    async def _read(self, source: str, version: str, waiter: Waiter) -> list[bytes]:
        """Read one version of a file or folder from the store, piece by piece. ``source`` names it in errors."""
        context = self.context
        pieces: list[bytes] = []
        for number in range(PIECES_MAX):
            ask = partial(context.turns.ask, context.machine, ReadPiece(version, number), READ_TIMEOUT_S)
            piece: bytes | None = await waiter.retry(ask, "its files cannot be read yet")
            if piece is None:
                raise ValueError(f"the content of File={source} is not kept in the cluster; submit the unit again")
            pieces.append(piece)
            if len(piece) < PIECE_BYTES:
                break
        return pieces

    async def _on_disk(self, begin: Callable[[Done], None], waiter: Waiter) -> bool:
        """Run a disk operation, and return its result as a boolean. An error fails the start instead of being retried.

        The error is passed through the waiter as a value, because the waiter would retry an exception.
        """

        async def attempt() -> bool | OSError | ValueError:
            try:
                return bool(await self.context.turns.outcome(begin))
            except (OSError, ValueError) as error:
                return error

        result = await waiter.retry(attempt, "its files cannot be written")
        if isinstance(result, Exception):
            raise ValueError(f"its files cannot be written: {result}")
        return result

    def overrides(self, spec: UnitSpec, notes: Notes) -> dict[str, str]:
        return {"ARGOSY_FILES": CONTAINER_FOLDER if spec.container else self._folders.path(self.context.unit)}

    def complete(self, spec: UnitSpec, run: ContainerRun) -> ContainerRun:
        """Add a bind mount for each file to the container.

        Folders that are synced into a volume are listed separately.
        """
        if not spec.files:
            return run
        folder = self._folders.path(self.context.unit)
        options = run.create["HostConfig"]
        files = {f"{folder}/{layout.slot(number)}": file for number, file in enumerate(spec.files)}
        mounts = [
            {"Type": "bind", "Source": path, "Target": file.mount_point, "ReadOnly": not file.mount}
            for path, file in files.items()
            if file.mount != SYNCED
        ]
        synced = tuple((path, file.mount_point) for path, file in files.items() if file.mount == SYNCED)
        options = options | {"Mounts": [*options.get("Mounts", ()), *mounts]}
        shipped = tuple((path, file.mount_point) for path, file in files.items() if file.mount != SYNCED)
        preparation = replace(run.preparation, synced=synced, shipped=shipped)
        return replace(run, create=run.create | {"HostConfig": options}, preparation=preparation)

    def complete_process(self, process: Process) -> Process:
        """Make the unit's files visible to a command that systemd runs under another user or root directory."""
        folders = self.context.ports.files
        if not process.native.keys or folders is None:
            return process
        folder = folders.path(self.context.unit)
        has_files = process.environment.get("ARGOSY_FILES") == folder
        return replace(process, native=layout.exposing(process.native, folder)) if has_files else process

    def clean_up(self, spec: UnitSpec, is_restarting: bool) -> None:
        if not is_restarting:
            self._folders.drop(self.context.unit)
