"""A disk with a system: an EFI system partition, two partitions for systems, and one for data.

Everything is written at offsets, into a file or a block device: an image needs neither loop devices nor root.
"""

from __future__ import annotations

import os
import uuid
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path, PurePath
from typing import BinaryIO

from ..slots import loader, verity
from . import debian
from .tools import ImageError, run

MIB = 1024 * 1024
SECTOR_BYTES = 512
#: Space for two kernels with their initrds.
EFI_BYTES = 256 * MIB
#: What GPT needs at both ends.
MARGIN_BYTES = MIB
#: The offset of slot A.
SYSTEM_OFFSET = MARGIN_BYTES + EFI_BYTES
#: The program that the firmware starts from a disk for which it has no boot option.
DEFAULT_LOADER = "EFI/BOOT/BOOTX64.EFI"
#: Partition types of sfdisk(8): EFI system partition, Linux file system.
_EFI_TYPE = "U"
_LINUX_TYPE = "L"


@dataclass(frozen=True, slots=True)
class Sizes:
    """Bytes of each system partition, and of the one for data, which grows to the end of the disk when it boots."""

    system: int = 1024 * MIB
    data: int = 2048 * MIB

    @property
    def total(self) -> int:
        """Bytes of the whole disk."""
        return SYSTEM_OFFSET + 2 * self.system + self.data + MARGIN_BYTES


def write(disk: Path, folder: Path, system: Path, sizes: Sizes, seed: Mapping[str, bytes], epoch: int) -> None:
    """Make a file or a block device of at least ``sizes.total`` bytes boot ``system`` from slot A.

    ``seed`` has files for cloud-init, on a machine without a cloud; ``folder`` is for temporary files.
    """
    tree = verity.read(system)
    if tree.end > sizes.system:
        raise ImageError(
            f"the system needs {tree.end // MIB + 1} MiB, but its partition has only {sizes.system // MIB} MiB"
        )
    boot = debian.boot_files(system, folder)
    files: dict[str, Path | bytes] = {
        DEFAULT_LOADER: boot.loader,
        loader.kernel("A"): boot.kernel,
        loader.initrd("A"): boot.initrd,
        f"{loader.ENTRIES}/argosy-A-1.conf": loader.text("A", 1, "Argosy", tree).encode(),
        loader.CONFIGURATION: b"timeout 1\neditor no\n",
        **seed,
    }
    run("wipefs", "--quiet", "--all", "--force", disk)
    write_fat(disk, MARGIN_BYTES, EFI_BYTES, "CIDATA" if seed else "EFI", files, folder, epoch)
    with open(disk, "r+b") as file:
        file.seek(SYSTEM_OFFSET)
        copy(system, tree.end, file)
    volume = _id(tree, "data")
    offset = SYSTEM_OFFSET + 2 * sizes.system
    options = f"offset={offset},nodiscard,hash_seed={volume},lazy_itable_init=1,root_owner=0:0"
    run("mkfs.ext4", "-q", "-F", "-U", volume, "-E", options, disk, f"{sizes.data // MIB}M", epoch=epoch)
    run("sfdisk", "--quiet", "--no-reread", "--wipe-partitions=never", disk, stdin=_table(tree, sizes))


def _table(tree: verity.HashTree, sizes: Sizes) -> str:
    """The partition table, as input for sfdisk."""
    lines = ["label: gpt", f"label-id: {_id(tree, 'disk')}"]
    start = MARGIN_BYTES
    for name, kind, size in (
        (loader.EFI, _EFI_TYPE, EFI_BYTES),
        (loader.SYSTEMS["A"], _LINUX_TYPE, sizes.system),
        (loader.SYSTEMS["B"], _LINUX_TYPE, sizes.system),
        (loader.DATA, _LINUX_TYPE, sizes.data),
    ):
        extent = f"start={start // SECTOR_BYTES}, size={size // SECTOR_BYTES}"
        lines.append(f"{extent}, type={kind}, name={name}, uuid={_id(tree, name)}")
        start += size
    return "\n".join(lines) + "\n"


def _id(tree: verity.HashTree, name: str) -> str:
    """An identifier that is the same for the same system."""
    return str(uuid.uuid5(uuid.NAMESPACE_OID, f"{tree.root} {name}"))


def copy(source: Path, size: int, target: BinaryIO) -> None:
    """Copy the first ``size`` bytes of a file or a partition."""
    with open(source, "rb") as file:
        for at in range(0, size, MIB):
            target.write(file.read(min(MIB, size - at)))


def write_fat(
    disk: Path, offset: int, size: int, label: str, files: Mapping[str, Path | bytes], folder: Path, epoch: int
) -> None:
    """Write a FAT file system at an offset; the same files give the same bytes."""
    geometry = ("-F", "32", "-s", "4", f"--offset={offset // SECTOR_BYTES}", "--mbr=no")
    run("mkfs.vfat", "-I", "--invariant", "-n", label, *geometry, disk, str(size // 1024), epoch=epoch)
    volume = f"{disk}@@{offset}"
    folders = {f"::/{parent}" for name in files for parent in PurePath(name).parents[:-1]}
    run("mmd", "-i", volume, *sorted(folders), epoch=epoch)
    for name, content in sorted(files.items()):
        source = content if isinstance(content, Path) else folder / "content"
        if isinstance(content, bytes):
            source.write_bytes(content)
        os.utime(source, (epoch, epoch))
        run("mcopy", "-m", "-i", volume, source, f"::/{name}", epoch=epoch)
