"""Explains in a plan what the edits in mounted folders do to their volumes."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path

import msgspec

from actors.images.pins import named_images
from actors.operator.arguments import UnitFile
from actors.operator.verbs import file as file_verbs
from fleet.apps.project import Note
from fleet.files import layout, sync
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..files.synced import SyncedFolder
from ..session import ClientSession


def by_volume(files: list[UnitFile], folders: Mapping[Path, SyncedFolder]) -> dict[str, SyncedFolder]:
    """The folders that were read for unit files, by the cluster's names of their volumes."""
    return {
        volume: folders[path]
        for file in (files if folders else ())
        for named in named_images(file).values()
        for volume, shipped in layout.synced_volumes(named.spec).items()
        if (path := Path(file.path).parent / shipped.source) in folders
    }


def notes(session: ClientSession, application: str, folders: Mapping[str, SyncedFolder]) -> Iterator[Note]:
    """Compare each folder with its volume, as that is now."""
    for volume, folder in folders.items():
        warnings = folder.warnings()
        try:
            answer = session.try_call(file_verbs.COMPARE(application, volume, sync.pack(folder.tree.without_data())))
        except (RemoteError, ClientTimeout, UnreachableError) as error:
            then = "what the service has written stays, and its log names conflicts"
            warnings += [f"it was not compared with {folder.path}: {error}; {then}"] * bool(folder.tree.children)
        else:
            for report in msgspec.convert(answer, list[sync.Report]):
                yield from (Note(volume, text) for text in report.changes())
                warnings += report.warnings()
        yield from (Note(volume, text, is_warning=True) for text in warnings)
