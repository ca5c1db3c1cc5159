"""Reads and writes the format of Debian packages, deb(5), on workstations that have no dpkg."""

from __future__ import annotations

import io
import lzma
import tarfile
import time
from collections.abc import Mapping
from compression import zstd
from dataclasses import dataclass
from email import message_from_bytes
from pathlib import Path, PurePosixPath

_MAGIC = b"!<arch>\n"
_HEADER_BYTES = 60
#: Higher levels take longer than sending the bytes that they save.
_COMPRESSION: dict[int, int] = {
    zstd.CompressionParameter.compression_level: 6,
    zstd.CompressionParameter.checksum_flag: 1,
}


class PackageError(Exception):
    """A package cannot be read or assembled; the text says why."""


@dataclass(frozen=True, slots=True)
class File:
    """A regular file, or a symbolic link."""

    content: bytes = b""
    mode: int = 0o644
    link: str = ""


#: Files by relative path.  They never touch the workstation's file system, which may ignore case.
Tree = dict[str, File]


def pack(control: Tree, data: Tree) -> bytes:
    """A package with these control files and this content, all owned by root."""
    members = {"debian-binary": b"2.0\n", "control.tar.zst": _pack_tar(control), "data.tar.zst": _pack_tar(data)}
    parts = [_MAGIC]
    for name, content in members.items():
        header = f"{name:16}{0:<12}{0:<6}{0:<6}{100644:<8}{len(content):<10}`\n"
        parts += [header.encode(), content, b"\n" * (len(content) % 2)]
    return b"".join(parts)


def _pack_tar(files: Tree) -> bytes:
    folders = {str(parent) for name in files for parent in PurePosixPath(name).parents} - {"."}
    packed = io.BytesIO()
    now = int(time.time())
    with tarfile.open(fileobj=packed, mode="w:zst", options=_COMPRESSION, format=tarfile.GNU_FORMAT) as archive:
        for name in ["", *sorted(folders), *sorted(files, key=lambda name: (bool(files[name].link), name))]:
            entry = tarfile.TarInfo(f"./{name}")
            file = files.get(name, File(mode=0o755))
            entry.type = tarfile.SYMTYPE if file.link else tarfile.REGTYPE if name in files else tarfile.DIRTYPE
            entry.mode, entry.size, entry.linkname, entry.mtime = file.mode, len(file.content), file.link, now
            entry.uname = entry.gname = "root"
            archive.addfile(entry, io.BytesIO(file.content))
    return packed.getvalue()


def unpack_tar(content: bytes) -> Tree:
    """The files of a tar archive, which may be compressed."""
    files = {}
    with tarfile.open(fileobj=io.BytesIO(content)) as archive:
        for entry in archive:
            if entry.issym():
                files[entry.name.removeprefix("./")] = File(link=entry.linkname)
            elif source := archive.extractfile(entry):
                files[entry.name.removeprefix("./")] = File(source.read(), entry.mode & 0o755)
    return files


def unpack(path: Path, part: str) -> Tree:
    """The part ``control`` or ``data`` of a package."""
    try:
        members = _members(path.read_bytes())
        (name,) = (name for name in members if name.startswith(f"{part}.tar"))
        return unpack_tar(members[name])
    except OSError as error:
        raise PackageError(f"{path} cannot be read: {error.strerror or error}") from None
    except ValueError, EOFError, tarfile.TarError, lzma.LZMAError, zstd.ZstdError:
        raise PackageError(f"{path} is not a complete Debian package") from None


def _members(archive: bytes) -> dict[str, bytes]:
    if not archive.startswith(_MAGIC):
        raise ValueError("not an ar archive")
    members = {}
    offset = len(_MAGIC)
    while header := archive[offset : offset + _HEADER_BYTES]:
        start = offset + _HEADER_BYTES
        size = int(header[48:58])
        if not 0 <= size <= len(archive) - start:
            raise ValueError("truncated")
        members[header[:16].decode().rstrip(" /")] = archive[start : start + size]
        offset = start + size + size % 2
    return members


def fields(path: Path) -> Mapping[str, str]:
    """The fields of a package's control file."""
    return dict(message_from_bytes(unpack(path, "control").get("control", File()).content).items())
