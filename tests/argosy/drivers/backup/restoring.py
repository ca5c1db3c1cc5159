"""Runs what restores and downloads do with a repository: the leader's steps and a machine's, with the real restic."""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Iterator
from pathlib import Path
from uuid import uuid4

from actors.leader.volumes.volume_work import VolumeWork
from actors.volume_steps import Step, execute
from actors.volume_worker import Inspection
from argosy.cli.commands.backups.fetch import save
from argosy.drivers.backup import repository
from argosy.drivers.backup.dumps import Dumps
from argosy.drivers.containers.engine.client import Engine
from argosy.drivers.volumes.port import MachineVolumes
from argosy_core.rules.records import VolumeOperation, VolumePhase
from argosy_core.rules.volumes.operations import Work

from .machine import Machine

VOLUME = "/var/lib/a"


class Restores:
    """The commands on the volume ``a``.  It stands in for the workers, and executes each step at once."""

    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.data = machine.lib / "a"
        self.port = MachineVolumes(Engine("unix:///nowhere"), None, str(machine.lib), machine.folder, "production")

    async def ask(self, _machine, request, *_):
        return execute(self.port, request) if isinstance(request, Step) else "ticket"

    async def inspect(self, _machine, volume):
        return Inspection(self.port.space(volume), keeps=True)

    def restore(self, snapshot: str, meanwhile=lambda: None, **fields) -> VolumeOperation:
        """``meanwhile`` runs while the services stop."""
        machines = dict.fromkeys(("source", "source_name", "target", "target_name"), "m")
        operation = VolumeOperation(
            id=uuid4().hex[:16],
            kind="restore",
            volume=VOLUME,
            volumes=(VOLUME,),
            copied=(VOLUME,),
            units=(),
            phase=VolumePhase.CHECKING,
            began=0,
            since=0,
            repository=self.machine.repository.address,
            snapshot=snapshot,
            replaces=True,
            **machines,
            **fields,
        )
        try:
            for work in (Work.CHECK, Work.COPY, Work.SWITCH):
                attempt = VolumeWork(operation, self, lambda _: asyncio.sleep(0), self.machine.repository)
                operation = asyncio.run(attempt.do(work))
                if work is Work.CHECK:
                    meanwhile()
        finally:
            self.port.clean(VOLUME, operation.id)
        return operation

    def in_place(self, snapshot: str, meanwhile=lambda: None, saves: bool = True) -> str:
        """Return the id of the way back."""
        way_back = self.restore(snapshot, meanwhile, empties=True, saves=saves, way_back="" if saves else "-").way_back
        return way_back.partition("--snapshot ")[2][:8]

    def archive(self, snapshot: str, path: str) -> Iterator[bytes]:
        dumps = Dumps()
        return _pieces(dumps, dumps.open_files(self.machine.repository, snapshot, path))

    def fetch(self, snapshot: str, path: str) -> dict[str, bytes | None]:
        target = self.machine.folder / uuid4().hex
        save(self.archive(snapshot, path), target)
        return contents(target)

    def dump(self, snapshot: str) -> bytes:
        dumps = Dumps()
        return b"".join(_pieces(dumps, dumps.open(self.machine.repository, snapshot)))


def _pieces(dumps: Dumps, session: str) -> Iterator[bytes]:
    offset = 0
    while piece := dumps.read(session, offset):
        yield piece
        offset += len(piece)


def contents(folder: Path) -> dict[str, bytes | None]:
    return {str(path.relative_to(folder)): path.read_bytes() if path.is_file() else None for path in folder.rglob("*")}


def place_of(snapshot: str, path: str) -> tuple[Path, int]:
    """Return the file and the offset of the record of a folder, or of the first data of a file."""

    def cat(*words: str) -> dict:
        return json.loads(repository.restic().run(["cat", "--quiet", "--no-lock", "--no-cache", *words]).output)

    root = Path(os.environ["RESTIC_REPOSITORY"])
    blob = cat("snapshot", snapshot)["tree"]
    for name in filter(None, path.split("/")):
        node = next(node for node in cat("blob", blob)["nodes"] if node["name"] == name)
        blob = node.get("subtree") or node["content"][0]
    packs = (pack for index in root.glob("index/*") for pack in cat("index", index.name)["packs"])
    pack, offset = next((pack["id"], one["offset"]) for pack in packs for one in pack["blobs"] if one["id"] == blob)
    return root / "data" / pack[:2] / pack, offset + 20
