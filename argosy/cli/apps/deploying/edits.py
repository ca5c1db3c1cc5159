"""Explains in a plan what the edits in mounted folders and files do to the cluster's copies."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path

from actors.images.pins import named_images
from actors.operator.arguments import UnitFile
from actors.operator.verbs import file as file_verbs
from argosy_core.rules.apps.project import Note
from argosy_core.rules.unitfile.directives.files import WRITABLE
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError
lazy from argosy_core.rules.files import layout, sync

from ...session import ClientSession
lazy from ...files.synced import SyncedFolder


def by_volume(files: list[UnitFile], folders: Mapping[Path, SyncedFolder]) -> dict[str, SyncedFolder]:
    """The folders that were read for unit files, by the cluster's names of their volumes."""
    return {
        volume: folders[path]
        for file in (files if folders else ())
        for named in named_images(file).values()
        for volume, shipped in layout.synced_volumes(named.spec).items()
        if (path := Path(file.path).parent / shipped.source) in folders
    }


def compare(session: ClientSession, application: str, volume: str, tree: sync.Node) -> list[sync.Report]:
    """Return what a tree would do to each copy of a volume. Raise the session's errors if no machine tells."""
    return session.try_fetch(file_verbs.COMPARE.query(application, volume, sync.pack(tree.without_data())))


def notes(session: ClientSession, application: str, folders: Mapping[str, SyncedFolder]) -> Iterator[Note]:
    """Compare each folder with its volume, as that is now."""
    for volume, folder in folders.items():
        warnings = folder.warnings()
        try:
            reports = compare(session, application, volume, folder.tree)
        except (RemoteError, ClientTimeout, UnreachableError) as error:
            if folder.tree.children:
                then = "what the service has written stays, and its log names conflicts"
                warnings.append(f"it was not compared with {folder.path}: {error}; {then}")
        else:
            for report in reports:
                yield from (Note(volume, text) for text in report.changes())
                warnings += report.warnings()
        yield from (Note(volume, text, is_warning=True) for text in warnings)


def written_notes(session: ClientSession, application: str, files: list[UnitFile]) -> Iterator[Note]:
    """Name the single files that services have written, and the machines that keep them."""
    paths = {
        shipped.source: Path(file.path).parent / shipped.source
        for file in files
        for named in named_images(file).values()
        for shipped in named.spec.files
        if shipped.mount == WRITABLE
    }
    digests = {source: sync.digest_of(path.read_bytes()) for source, path in paths.items() if path.is_file()}
    unknown = "a mounted file that a service has written there does not get your edits"
    try:
        written = session.try_fetch(file_verbs.WRITTEN.query(application, digests)) if digests else {}
    except (RemoteError, ClientTimeout, UnreachableError) as error:
        yield Note(application, f"the machines were not asked: {error}; {unknown}", is_warning=True)
        return
    for machine, copies in written.items():
        if copies is None:
            yield Note(application, f"{machine} does not answer; {unknown}", is_warning=True)
        yield from (Note(copy.source, copy.warning(machine), is_warning=True) for copy in copies or ())
