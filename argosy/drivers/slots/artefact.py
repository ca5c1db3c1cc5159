"""A release in one file: its signed statement, its manifest, and each of its chunks once."""

from __future__ import annotations

import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Annotated

import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from argosy_core.rules.updates import release
from argosy_core.rules.updates.release import Entry, Envelope, Extent, ReleaseError, Statement
from kernel.util.atomic_file import AtomicFile

from . import chunking, contents, entry_files, store

_MAGIC = b"argosy-release 1\n"
#: Bytes of the first line, with the statement and its signatures.
HEADER_BYTES_MAX = 64 * 1024


class _Header(msgspec.Struct):
    """The line after the magic string."""

    envelope: Envelope
    manifest_bytes: Annotated[int, msgspec.Meta(gt=0, le=release.MANIFEST_BYTES_MAX)]


def make_key() -> tuple[bytes, str]:
    """Generate a signing key: (private key, public key in hexadecimal)."""
    private = Ed25519PrivateKey.generate().private_bytes_raw()
    return private, release.public_of(private)


class Artefact:
    """A release that was read from a file; raises :class:`ReleaseError` if the file is not a release."""

    def __init__(self, path: Path) -> None:
        self.path = path
        with open(path, "rb") as file:
            if file.readline(len(_MAGIC)) != _MAGIC:
                raise ReleaseError("malformed", f"{path} is not a release")
            try:
                header = msgspec.json.decode(file.readline(HEADER_BYTES_MAX), type=_Header)
            except ValueError, RecursionError:
                raise ReleaseError("malformed", f"{path}: its first lines are damaged") from None
            self.envelope = header.envelope
            self.manifest = file.read(header.manifest_bytes)
            self._begin = file.tell()
        self.statement = release.statement(self.envelope.signed)
        self.entries = release.manifest(self.manifest, self.statement.manifest)

    def chunks(self) -> Iterator[tuple[str, bytes]]:
        """(hash, bytes) of each chunk, verified."""
        with open(self.path, "rb") as file:
            file.seek(self._begin)
            for name, size in chunk_sizes(self.entries).items():
                data = file.read(size)
                if release.digest(data) != name:
                    raise ReleaseError("damaged", f"{self.path}: chunk {name[:12]} is damaged")
                yield name, data


def chunk_sizes(entries: list[Entry]) -> dict[str, int]:
    """Bytes of each chunk of an image, in the order of their first use."""
    return {extent.chunk: extent.size for entry in entries for extent in entry.extents()}


def build(
    tree: Path, out: Path, product: str, version: str, sequence: int, floor: int, created: int, expires: int
) -> Statement:
    """Make a release of a directory tree, without signatures.

    Raises ``OSError``, and :class:`ReleaseError` for a tree or numbers that a machine would refuse.
    """
    with tempfile.TemporaryDirectory(prefix="argosy-") as scratch:
        entries, where = _scan(tree, Path(scratch))
        manifest = release.manifest_bytes(entries, contents.ceph_of(tree), contents.argosy_of(tree))
        name = release.digest(manifest)
        sizes = chunk_sizes(release.manifest(manifest, name))
        made = Statement(
            product=product,
            version=version,
            sequence=sequence,
            floor=floor,
            created=created,
            expires=expires,
            manifest=name,
            size=sum(sizes.values()),
        )
        envelope = release.unsigned(made)
        release.statement(envelope.signed)
        _write(out, envelope, manifest, _read_chunks(sizes, where))
    return made


def _scan(tree: Path, scratch: Path) -> tuple[list[Entry], dict[str, tuple[Path, Extent]]]:
    """Scan a tree together with its entry files, which are written to ``scratch``. The tree is not changed."""
    entry_files.write(tree, scratch)
    entries, where = store.scan(tree)
    if any(scratch.iterdir()):
        added, where_added = store.scan(scratch)
        by_path = {entry.path: entry for entry in (*entries, *added)}
        return [by_path[path] for path in sorted(by_path, key=Path)], where | where_added
    return entries, where


def _read_chunks(chunks: Iterable[str], where: dict[str, tuple[Path, Extent]]) -> Iterator[bytes]:
    for chunk in chunks:
        path, extent = where[chunk]
        data = chunking.read(path, extent)
        if release.digest(data) != chunk:
            raise ReleaseError("damaged", f"{path} changed while the release was made")
        yield data


def sign(path: Path, private: bytes) -> Envelope:
    """Add a signature to a release; returns its envelope."""
    artefact = Artefact(path)
    envelope = release.sign(artefact.envelope, private)
    _write(path, envelope, artefact.manifest, (data for _, data in artefact.chunks()))
    return envelope


def _write(path: Path, envelope: Envelope, manifest: bytes, chunks: Iterable[bytes]) -> None:
    header = release.canonical(msgspec.to_builtins(_Header(envelope, len(manifest))))
    with AtomicFile(path, sync=True, temporary=f"{path}.part") as file:
        file.write(_MAGIC + header + b"\n" + manifest)
        file.writelines(chunks)
