"""Keeps a standby's warm copies with restic, and lends their files to restores.  Everything here blocks."""

from __future__ import annotations

import os
import stat
import subprocess
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from uuid import uuid4

from msgspec.structs import replace

from argosy_core.rules.wording import format_size
from kernel.ports.backups import Repository, Snapshot
from kernel.ports.protocols import NoRoomForCopy, VolumeError
from kernel.ports.warm_copies import WarmCopies, WarmCopy

from ..containers.engine.client import EngineUnavailable, Refused
from ..images.space import space_of
from ..restic import layout, reuse
from ..restic.process import Check, Restic, throttled
from . import manifest, restic
from .copy_shelf import CACHE_BYTES_MAX, DRAFT, FILES, Shelf, Shelved, delete, spare_bytes
from .duplicates import copy_folder
from .paths import VolumeLocator, is_on_same_mount, path_of, size_of
from .staging import Staging

_MANIFEST = "manifest"


class MachineWarmCopies(WarmCopies):
    """The copies of the host whose directory is ``base``.  One update runs at a time, and all else interrupts it."""

    def __init__(self, base: Path, locator: VolumeLocator) -> None:
        self.shelf = Shelf(base)
        self._locator = locator
        self._is_closed = False

    def close(self) -> None:
        """Interrupt the updates."""
        self._is_closed = True

    def finished(self) -> list[WarmCopy]:
        with _reported():
            return [entry.copy for _, entry in sorted(self.shelf.read().items()) if entry.copy is not None]

    def begun(self) -> list[str]:
        with _reported():
            return sorted(self.shelf.read())

    def remove(self, volume: str) -> None:
        with _reported():
            if volume in self.shelf.read():
                with self.shelf.taken():
                    self.shelf.remove(volume)

    def give_way(self, needed: int = 0) -> list[str]:
        with _reported():
            return self.shelf.give_way(lambda folder: spare_bytes(folder) < needed)

    def free_bytes(self, volumes: Sequence[str]) -> int:
        one_of_each_kind = {volume.startswith("/"): volume for volume in volumes}.values()
        with _reported():
            return min((space_of(self._locator.surroundings(one)).free for one in one_of_each_kind), default=0)

    # -- keeping the copies -----------------------------------------------------------------------

    def update(self, repository: Repository, wanted: Sequence[WarmCopy], keep_going: Callable[[], bool]) -> None:
        def check_wanted() -> None:
            if self._is_closed or not keep_going():
                raise VolumeError("the update of the copy was interrupted")

        with _reported(), self.shelf.held(check_wanted) as is_needed:

            def check() -> None:
                check_wanted()
                if is_needed():
                    raise VolumeError("the update of the copy has given way to other work")

            reader = restic.bystander(repository, self.shelf.cache)
            if (version := reader.version()) < reuse.SINCE:
                raise VolumeError(
                    f"this machine has restic {version[0]}.{version[1]}, and copies need 0.17 or later; "
                    "install that in /usr/local/bin"
                )
            try:
                self._update(reader, wanted, check)
            except NoRoomForCopy:
                for volume, entry in self.shelf.read().items():
                    if entry.copy is not None:
                        self.shelf.tidy(entry)
                    elif any(copy.volume == volume for copy in wanted):
                        self.shelf.remove(volume)
                raise
            finally:
                if _size(self.shelf.cache) > CACHE_BYTES_MAX:
                    delete(self.shelf.cache)

    def _update(self, reader: Restic, wanted: Sequence[WarmCopy], check: Check) -> None:
        known = self.shelf.read()
        updated: dict[str, Shelved] = {}
        due: list[tuple[WarmCopy, Shelved, Snapshot]] = []
        growth = Counter[Path]()
        for copy in wanted:
            entry = known.get(copy.volume) or self.shelf.add(copy.volume, self._locator.surroundings(copy.volume))
            if entry.copy is not None and entry.copy.snapshot == copy.snapshot:
                updated[copy.volume] = replace(entry, copy=replace(copy, size=entry.copy.size), is_protected=False)
                continue
            if entry.is_lent:
                raise VolumeError(f"a restore is using the copy of {copy.volume}")
            backup = restic.find(reader, copy.snapshot, check)
            folder = _make_private(Path(entry.folder))
            size = saved.size if (saved := layout.of_snapshot(backup)) is not None else copy.size
            growth[folder.parent] += size - _size(folder)
            due.append((copy, entry, backup))
        for folder, size in growth.items():  # or the first volume would be fetched in vain, again and again
            _require_room(folder, size)
        for copy, entry, backup in due:
            updated[copy.volume] = self._draft(reader, copy, entry, backup, check)
        for copy, entry, _ in due:
            os.rename(Path(entry.folder, DRAFT), Path(entry.folder, updated[copy.volume].version))
        for folder in growth:
            subprocess.run(["sync", "--file-system", folder], check=True)
        self.shelf.write({**updated})
        for entry in updated.values():
            self.shelf.tidy(entry)

    def _draft(self, reader: Restic, copy: WarmCopy, entry: Shelved, backup: Snapshot, outer: Check) -> Shelved:
        """Bring a copy's draft up to a backup, and return the entry that it will have."""
        folder = Path(entry.folder)
        draft = folder / DRAFT
        require_room = partial(_require_room, folder)
        check = throttled(outer, require_room)
        self.shelf.tidy(entry, DRAFT)
        if not (draft / FILES).is_dir():
            delete(draft)
            begun = folder / uuid4().hex
            (begun / FILES).mkdir(0o700, parents=True)
            if entry.copy is not None:
                with _opened(begun / FILES) as files:
                    _link(entry, files, check)
            begun.rename(draft)
        saved = layout.of_snapshot(backup)
        with _opened(draft / FILES) as files:
            restic.refresh(reader, backup.id, files, saved, check, require_room)
            earlier = entry.files.with_name(_MANIFEST) if entry.copy is not None else None
            manifest.save(files, draft / _MANIFEST, earlier, check)
            copy = replace(copy, size=size_of(files))
        return Shelved(entry.folder, copy, uuid4().hex, backup.root, saved.attributes if saved is not None else None)

    # -- using them -------------------------------------------------------------------------------

    def bytes_for(self, volume: str, folder: int) -> int:
        """Return the bytes that a restore into an open directory can take from the volume's copy."""
        entry = self.shelf.read().get(volume)
        if entry is None or not entry.files.is_dir() or not is_on_same_mount(entry.files, Path(path_of(folder))):
            return 0
        return entry.copy.size if entry.copy is not None else _size(entry.files)

    def lend(self, volume: str, staging: Staging, folder: int, repository: Repository, check: Check) -> Path | None:
        """Fill an empty directory with what there is of a volume's copy.  If there is one, return restic's cache."""
        if volume not in self.shelf.read() or restic.driver(repository).version() < reuse.SINCE:
            return None
        with self._lent(volume, staging) as entry:
            if entry is not None and entry.files.is_dir():
                try:
                    _link(entry, folder, check)
                except VolumeError:  # The restore fetches what is missing.
                    check()
        return self.shelf.cache

    def adopt(self, volume: str, snapshot: str, staging: Staging, folder: int, check: Check) -> Shelved:
        """Fill an empty directory with the finished copy of a snapshot, verify it, and return its entry."""
        with self._lent(volume, staging) as entry:
            if entry is None or entry.copy is None or entry.copy.snapshot != snapshot:
                raise VolumeError(f"this machine has no finished copy of backup {snapshot[:8]} of volume {volume}")
            _link(entry, folder, check)
        try:
            manifest.apply(folder, entry.files.with_name(_MANIFEST), throttled(check))
        except manifest.Mismatch as error:
            raise VolumeError(f"the copy of volume {volume} in {entry.files} is damaged: {error}") from None
        return entry

    @contextmanager
    def _lent(self, volume: str, staging: Staging) -> Iterator[Shelved | None]:
        with self.shelf.taken():
            if (entry := self.shelf.read().get(volume)) is not None:
                self.shelf.write({volume: replace(entry, lent_to=os.readlink(path_of(staging.folder)))})
            yield entry


def _link(entry: Shelved, target: int, check: Check) -> None:
    """Give an empty directory the files of a copy: as hard links, unless it is on another file system."""

    def keep_going() -> bool:
        check()
        return True

    with _opened(entry.files) as source:
        copy_folder(source, target, keep_going, as_links=is_on_same_mount(entry.files, Path(path_of(target))))


def _require_room(folder: Path, size: int = 0) -> None:
    if (spare := spare_bytes(folder)) >= max(size, 0):
        return
    space = space_of(folder)
    if space.lacks_inodes:
        raise NoRoomForCopy(f"the disk of {folder} has too few free inodes for a copy")
    needs = f"{format_size(size)} more" if size > 0 else "more room"
    raise NoRoomForCopy(
        f"the copy needs {needs}; {format_size(space.free)} are free, and {format_size(space.free - spare)} must stay "
        "free for the machine's own use"
    )


def _make_private(folder: Path) -> Path:
    for one in (folder.parent, folder):
        one.mkdir(0o700, exist_ok=True)
        info = one.lstat()
        if not stat.S_ISDIR(info.st_mode) or info.st_uid != os.geteuid():
            raise VolumeError(f"{one} is not a directory of this host's user; remove it")
    return folder


def _size(folder: Path) -> int:
    if not folder.is_dir():
        return 0
    with _opened(folder) as opened:
        return size_of(opened)


@contextmanager
def _opened(folder: Path) -> Iterator[int]:
    descriptor = os.open(folder, os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


@contextmanager
def _reported() -> Iterator[None]:
    try:
        yield
    except (OSError, EngineUnavailable, Refused, ValueError, RecursionError, subprocess.SubprocessError) as error:
        raise VolumeError(f"the copy of a volume: {error}") from None
