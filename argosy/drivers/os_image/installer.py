"""The installer: the system runs from memory, booted from an ISO image or the network, and copies itself to a disk."""

from __future__ import annotations

import errno
import os
import shutil
import stat
import tempfile
import time
from collections.abc import Mapping
from pathlib import Path

from ..slots import loader, verity
from . import debian, disk
from .disk import MIB
from .tools import DISK_TOOLS, ImageError, require, run

#: The running system; the initrd creates this link.
RUNNING_SYSTEM = Path("/run/argosy-system")
#: Linux has this directory if it was started by UEFI.
FIRMWARE = Path("/sys/firmware/efi")
#: The installer mounts no disk, and has a root shell on each console.
_OPTIONS = (
    "fstab=no systemd.mask=getty.target "
    "systemd.mask=docker.socket systemd.mask=docker.service systemd.mask=containerd.service "
    "systemd.wants=argosy-installer@tty1.service systemd.wants=argosy-installer@ttyS0.service"
)
#: The name of the system in the installer's initrd.
_EMBEDDED = "system.squashfs"


def write_pxe(out: Path, folder: Path, system: Path) -> None:
    """Write a directory with a kernel, an initrd and a script for iPXE."""
    boot = _boot_files(folder, system)
    out.mkdir()
    shutil.move(boot.kernel, out / "linux")
    shutil.move(boot.initrd, out / "initrd")
    script = f"#!ipxe\nkernel linux initrd=initrd {_options(system)} ${{argosy-options}}\ninitrd initrd\nboot\n"
    (out / "boot.ipxe").write_text(script)


def write_iso(out: Path, folder: Path, system: Path, epoch: int) -> None:
    """Write an image that boots from a DVD or a USB drive."""
    boot = _boot_files(folder, system)
    efi = folder / "efi.img"
    entry = f"title Argosy installer\nlinux /linux\ninitrd /initrd\noptions {_options(system)}\n"
    files: dict[str, Path | bytes] = {
        disk.DEFAULT_LOADER: boot.loader,
        "linux": boot.kernel,
        "initrd": boot.initrd,
        f"{loader.ENTRIES}/installer.conf": entry.encode(),
    }
    size = max(disk.EFI_BYTES, ((boot.kernel.stat().st_size + boot.initrd.stat().st_size) // MIB + 16) * MIB)
    with open(efi, "wb") as file:
        file.truncate(size)
    disk.write_fat(efi, 0, size, "INSTALLER", files, folder, epoch)
    os.utime(efi, (epoch, epoch))
    boot_records = ("-e", efi.name, "-no-emul-boot", "-efi-boot-part", "--efi-boot-image")  # El Torito, and GPT for USB
    run("xorriso", "-as", "mkisofs", "-quiet", "-V", "ARGOSY", *boot_records, "-o", out, efi, epoch=epoch)


def _options(system: Path) -> str:
    return f"{loader.options(f'/{_EMBEDDED}', verity.read(system))} {_OPTIONS}"


def _boot_files(folder: Path, system: Path) -> debian.BootFiles:
    """The boot files of a system, with the system itself as a second archive in the initrd."""
    boot = debian.boot_files(system, folder)
    size = verity.read(system).end
    with open(boot.initrd, "ab") as initrd:
        initrd.write(bytes(-initrd.tell() % 4) + _cpio_header(_EMBEDDED, size))
        disk.copy(system, size, initrd)
        initrd.write(_cpio_header("TRAILER!!!", 0))
    boot.initrd.chmod(0o644)
    return boot


def _cpio_header(name: str, size: int) -> bytes:
    """The header of a file in cpio's format "newc"."""
    fields = (0, stat.S_IFREG | 0o444, 0, 0, 1, 0, size, 0, 0, 0, 0, len(name) + 1, 0)
    header = f"070701{''.join(f'{field:08x}' for field in fields)}{name}\0".encode()
    return header + bytes(-len(header) % 4)


def install(device: Path, system: Path, sizes: disk.Sizes, seed: Mapping[str, bytes], wipe: bool) -> None:
    """Write a system to a disk, and read it back.  A disk that contains data is refused unless ``wipe`` is set."""
    require(DISK_TOOLS)
    _check_disk(device, sizes, wipe)
    _check_other_disks(device)
    tree = verity.read(system)
    run("veritysetup", "verify", f"--hash-offset={tree.offset}", system, system, tree.root)
    with tempfile.TemporaryDirectory(prefix="argosy-os-") as folder:
        disk.write(device, Path(folder), system, sizes, seed, int(time.time()))
    run("blockdev", "--flushbufs", device)
    try:
        run("cmp", f"--bytes={tree.end}", f"--ignore-initial=0:{disk.SYSTEM_OFFSET}", system, device)
    except ImageError:
        raise ImageError(f"{device} reads back differently than it was written: replace the disk") from None


def _check_disk(device: Path, sizes: disk.Sizes, wipe: bool) -> None:
    if not device.is_block_device() or Path("/sys/class/block", device.resolve().name, "partition").exists():
        raise ImageError(f"{device} is not a whole disk; 'lsblk --nodeps' lists the disks")
    try:
        os.close(os.open(device, os.O_RDWR | os.O_EXCL))
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise
        raise ImageError(f"{device} is in use: unmount its file systems first") from None
    size, sector = map(int, run("blockdev", "--getsize64", "--getss", device).split())
    if sector != disk.SECTOR_BYTES:
        raise ImageError(f"{device} has logical sectors of {sector} bytes; only {disk.SECTOR_BYTES} are supported")
    if size < sizes.total:
        raise ImageError(f"{device} has {size // MIB} MiB; at least {sizes.total // MIB} MiB are needed")
    found = sorted(set(run("wipefs", "--noheadings", "--output=TYPE", device).split()))
    if found and not wipe:
        raise ImageError(f"{device} contains data ({', '.join(found)}); --wipe overwrites it")


def _check_other_disks(device: Path) -> None:
    """The system finds its partitions by name, so no other disk may have these names."""
    for other in run("lsblk", "--nodeps", "--noheadings", "--paths", "--output=NAME").split():
        if other == str(device.resolve()):
            continue
        try:
            names = run("partx", "--raw", "--noheadings", "--output=NAME", other).split()
        except ImageError:  # it has no partition table
            continue
        if taken := sorted({loader.EFI, loader.DATA, *loader.SYSTEMS.values()}.intersection(names)):
            raise ImageError(
                f"{other} has partitions named {', '.join(taken)}, which the system would mistake for its own: "
                "remove that disk, or rename them with 'sfdisk --part-label'"
            )
