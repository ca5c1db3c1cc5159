"""Slots and chunks on the disk: an image is written to the inactive slot, and the boot record switches.

A slot is marked unbootable before its first byte changes, and bootable only after every file was
read back and verified.  Everything here blocks, so it runs in a thread.
"""

from __future__ import annotations

import os
import shutil
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path

from argosy_core.rules.updates import release
from argosy_core.rules.updates.release import CHUNK_BYTES, Entry, Extent, ReleaseError
from kernel.ports.boot_record import BootRecord, SlotImage
from kernel.ports.protocols import Image
from kernel.ports.slot_contents import SlotComparison
from kernel.util.atomic_file import sync_directory, write_atomically

from .. import boot
from . import chunking, contents
from .backends import RESERVE_BYTES, Backend, Device, Tree

#: Seconds to keep an unreferenced chunk: its release may be about to be published here.
FRESH_S = 3600.0


class Chunks:
    """Chunks of images by their hash; each is verified when it is written, and when it is read."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)

    def path(self, name: str) -> Path:
        """The file of a chunk, or of a manifest; raises ``ValueError`` unless ``name`` is a hash."""
        if len(name) != 64 or not set(name) <= set("0123456789abcdef"):
            raise ValueError(f"{name[:80]!r} is not a hash")
        return self.folder / name[:2] / name

    def has(self, name: str) -> bool:
        """Whether a chunk is here."""
        return self.path(name).exists()

    def get(self, name: str) -> bytes | None:
        """A chunk; None if it is missing, or damaged (then it is removed)."""
        try:
            data = self.path(name).read_bytes()
        except OSError:
            return None
        if release.digest(data) != name:
            self.path(name).unlink(missing_ok=True)
            return None
        return data

    def put(self, name: str, data: bytes) -> None:
        """Store a chunk; raises :class:`ReleaseError` if its hash differs, ``OSError`` if the disk is full."""
        if release.digest(data) != name:
            raise ReleaseError("damaged", f"a chunk does not match its hash ({name[:12]})")
        path = self.path(name)
        if path.exists():
            os.utime(path)  # a release that needs it is being published
            return
        if shutil.disk_usage(self.folder).free < RESERVE_BYTES + len(data):
            raise OSError(28, f"less than {RESERVE_BYTES // 1024**2} MiB would be free", str(self.folder))
        path.parent.mkdir(exist_ok=True)
        write_atomically(path, data, temporary=path.with_suffix(f".{os.getpid()}.part"))

    def keep_only(self, names: set[str]) -> int:
        """Remove all other chunks, except recent ones; returns how many."""
        removed = 0
        oldest = time.time() - FRESH_S
        for path in self.folder.glob("??/*"):
            if path.name not in names and path.stat().st_mtime < oldest:
                path.unlink(missing_ok=True)
                removed += 1
        return removed


class Slots:
    """The file operations of :class:`kernel.ports.protocols.Slots`, which documents the methods."""

    has_installed_slot = False

    def __init__(self, home: Path, devices: Mapping[str, str] | None = None) -> None:
        """``devices``: the block device of each slot; a slot without one is a directory."""
        self.devices = dict(devices or {})
        self.folder = home / "slots"
        self.folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        self.chunks = Chunks(home / "releases")

    def record(self) -> BootRecord:
        """The boot record."""
        return boot.load(self.folder)

    def change_record(self, change: Callable[[BootRecord], None]) -> BootRecord:
        """Change the boot record, durably."""
        record = self.record()
        change(record)
        boot.save(self.folder, record)
        return record

    def trusted_keys(self) -> bytes | None:
        """The keys whose signatures this machine accepts."""
        try:
            return (self.folder / "trust.json").read_bytes()
        except FileNotFoundError:
            return None

    def keep_trusted_keys(self, keys: bytes) -> None:
        """Replace the trusted keys, atomically and durably."""
        write_atomically(self.folder / "trust.json", keys, sync=True, temporary=self.folder / "trust.part")
        sync_directory(self.folder)

    def missing(self, manifest: str) -> list[str]:
        """Chunks that an image lacks on this machine; the manifest alone if that is not here."""
        data = self.chunks.get(manifest)
        if data is None:
            return [manifest]
        wanted = {chunk for entry in release.manifest(data, manifest) for chunk in entry.chunks}
        left = [chunk for chunk in wanted if not self.chunks.has(chunk)]
        if left:
            self._take_from_slots(set(left))
        return sorted(chunk for chunk in left if not self.chunks.has(chunk))

    def _take_from_slots(self, wanted: set[str]) -> None:
        """Copy chunks that another image here contains, so that they are not fetched."""
        for slot, image in self.record().slots.items():
            data = self.chunks.get(image.manifest) if image.is_whole else None
            if data is None:
                continue
            entries = release.manifest(data, image.manifest)
            backend = self.backend(slot, entries)
            for entry in entries:
                for extent in entry.extents():
                    if extent.chunk in wanted and not self.chunks.has(extent.chunk):
                        chunk = backend.read_chunk(entry, extent)
                        if release.digest(chunk) == extent.chunk:
                            self.chunks.put(extent.chunk, chunk)

    def backend(self, slot: str, entries: list[Entry]) -> Backend:
        """Where a slot's image is written: its device, or its directory."""
        return Device(self.devices[slot]) if slot in self.devices else Tree(self.folder / slot, entries)

    def write(self, image: Image) -> str:
        """Write an image to the inactive slot, and verify it.

        Raises :class:`ReleaseError` (``damaged``) if a chunk is missing or the slot reads back
        differently; the slot is unbootable then.
        """
        data = self.chunks.get(image.manifest)
        if data is None:
            raise ReleaseError("damaged", "the manifest is missing")
        entries = release.manifest(data, image.manifest)
        record = self.record()
        slot = record.other
        if record.trial == slot:
            raise ReleaseError("bad", f"slot {slot} is on trial")
        backend = self.backend(slot, entries)
        complete = SlotImage("ok", image.version, image.sequence, image.manifest, backend.source)
        if record.image(slot) == complete and not backend.difference(entries):
            return slot
        record.slots[slot] = replace(complete, state="writing")
        boot.save(self.folder, record)
        backend.write(entries, self.chunks.get)
        if difference := backend.difference(entries):
            raise ReleaseError("damaged", f"slot {slot} reads back differently than it was written: {difference}")
        record.slots[slot] = complete
        boot.save(self.folder, record)
        return slot

    def compare(self) -> SlotComparison:
        """Verify the inactive slot, and compare its system with the active one."""
        record = self.record()
        image = record.image(record.other)
        data = self.chunks.get(image.manifest)
        if data is None:
            raise ReleaseError("damaged", "the manifest is missing")
        entries = release.manifest(data, image.manifest)
        backend = self.backend(record.other, entries)
        if isinstance(backend, Tree):
            backend.remove_byte_code(entries)
        if difference := backend.difference(entries):
            raise ReleaseError("damaged", difference)
        with contents.mounted(image.source) if image.source else nullcontext(self.folder / record.other) as other:
            return contents.compare(boot.root_of(self.folder, record.active, record), other)

    def tidy(self, manifests: Iterable[str]) -> int:
        """Remove chunks that neither the slots nor these images need."""
        kept: set[str] = set()
        for name in {image.manifest for image in self.record().slots.values()} | set(manifests):
            data = self.chunks.get(name)
            if data is not None:
                kept |= {name, *(chunk for entry in release.manifest(data, name) for chunk in entry.chunks)}
        return self.chunks.keep_only(kept)


def scan(tree: Path) -> tuple[list[Entry], dict[str, tuple[Path, Extent]]]:
    """The entries of a directory tree, and where each chunk can be read.

    A file instead of a tree is an image that is a file system.  Raises ``OSError``, and
    :class:`ReleaseError` for what an image cannot contain.
    """
    entries: list[Entry] = []
    where: dict[str, tuple[Path, Extent]] = {}

    def file_entry(name: str, mode: int, path: Path) -> Entry:
        found = [(release.digest(data), len(data)) for data in chunking.cut(path)]
        chunks = tuple(chunk for chunk, _ in found)
        sizes = tuple(size for _, size in found)
        is_regular = all(size == CHUNK_BYTES for size in sizes[:-1])
        entry = Entry(name, "file", mode, sum(sizes), chunks, sizes=() if is_regular else sizes)
        for extent in entry.extents():
            where.setdefault(extent.chunk, (path, extent))
        return entry

    if tree.is_file():
        return [file_entry(boot.IMAGE, 0o444, tree)], where
    for path in sorted(tree.rglob("*")):
        name = str(path.relative_to(tree))
        if path.is_symlink():
            entries.append(Entry(name, "link", target=os.readlink(path)))
        elif path.is_dir():
            entries.append(Entry(name, "dir", path.stat().st_mode & 0o777))
        elif path.is_file():
            entries.append(file_entry(name, path.stat().st_mode & 0o777, path))
        else:
            raise ReleaseError("malformed", f"{path} is not a file, directory or link")
    release.check_tree(entries)  # fail here, not on the machines that install it
    return entries, where
