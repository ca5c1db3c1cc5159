"""The entries of systemd-boot, from which a machine with a system image starts.

Each of the two system partitions has one entry at most, whose name says how often it may still be tried:
``argosy-B-7+3.conf``.  The boot loader counts, and an entry without tries comes last (systemd-boot(7),
"boot counting"), so nothing else may count.  ``default`` is never set: it would be started even without tries.
"""

from __future__ import annotations

import os
import re
import shutil
from dataclasses import dataclass
from pathlib import Path

from kernel.util.atomic_file import write_atomically

from .verity import HashTree

#: Where the entries are on the EFI system partition, and what else the boot loader reads.
ENTRIES = "loader/entries"
CONFIGURATION = "loader/loader.conf"
#: Partition labels of the system of each slot, of the data, and of the EFI system partition.
SYSTEMS = {"A": "system-a", "B": "system-b"}
DATA = "var"
EFI = "efi"
#: Where Linux shows partitions by their labels.
LABELS = Path("/dev/disk/by-partlabel")
#: A kernel that panics restarts the machine, which costs the entry a try.
OPTIONS = "root=/dev/mapper/system rootfstype=squashfs ro quiet panic=5 fsck.repair=yes console=tty0 console=ttyS0"
#: The kernel parameters that name the slot, and the root hash of its system.
SLOT = "argosy.slot="
HASH = "argosy.hash="
#: Starts that a new system has before the boot loader returns to the other one.
TRIES = 3
#: argosy-SLOT-NUMBER, then the tries that are left and those that were made, as systemd-boot writes them.
_NAME = re.compile(r"argosy-([AB])-(\d+)(?:\+(\d+)(?:-\d+)?)?\.conf")


@dataclass(frozen=True, slots=True)
class Entry:
    """A boot entry, parsed from its file name."""

    path: Path
    slot: str
    number: int
    tries: int | None  # that are left; None for a system that was found good


def options(source: str, tree: HashTree) -> str:
    """The kernel's command line for the system in ``source``, which the initrd opens with dm-verity."""
    return f"argosy.system={source} {HASH}{tree.root} argosy.hash-offset={tree.offset} {OPTIONS}"


def text(slot: str, number: int, title: str, tree: HashTree) -> str:
    """The content of a slot's entry; the one with the highest number is started first."""
    return (
        f"title {title}\nsort-key argosy\nversion {number}\n"
        f"linux /{kernel(slot)}\ninitrd /{initrd(slot)}\n"
        f"options {SLOT}{slot} {options(f'{LABELS}/{SYSTEMS[slot]}', tree)}\n"
    )


def kernel(slot: str) -> str:
    """Where a slot's kernel is on the EFI system partition."""
    return f"argosy/{slot}/linux"


def initrd(slot: str) -> str:
    """Where a slot's initrd is on the EFI system partition."""
    return f"argosy/{slot}/initrd"


def running_slot(command_line: str) -> str:
    """The slot that the kernel was started from, by its command line; empty if that names none."""
    slot = _option(command_line, SLOT)
    return slot if slot in SYSTEMS else ""


def running_hash(command_line: str) -> str:
    """The root hash against which the kernel verifies the system; empty if it does not."""
    return _option(command_line, HASH)


def _option(command_line: str, start: str) -> str:
    return next((item.removeprefix(start) for item in reversed(command_line.split()) if item.startswith(start)), "")


class Loader:
    """Changes the entries.  After a power cut between any two writes, the machine starts an intact system."""

    def __init__(self, efi: Path) -> None:
        """``efi`` is where the EFI system partition is mounted."""
        self.efi = efi

    def entries(self) -> list[Entry]:
        """All entries of slots."""
        found = []
        for path in sorted((self.efi / ENTRIES).iterdir()):
            if match := _NAME.fullmatch(path.name):
                found.append(Entry(path, match[1], int(match[2]), int(match[3]) if match[3] else None))
        return found

    def entry(self, slot: str) -> Entry | None:
        """The entry of a slot."""
        return next((entry for entry in self.entries() if entry.slot == slot), None)

    def remove(self, slot: str) -> None:
        """Remove a slot's entry, so that it is no longer started."""
        for entry in self.entries():
            if entry.slot == slot:
                entry.path.unlink()
        self._sync()

    def copy_kernel(self, slot: str, system: Path) -> None:
        """Take the kernel and the initrd of a slot from its mounted system; the slot must have no entry."""
        assert self.entry(slot) is None, slot
        for pattern, name in (("vmlinuz-*", kernel(slot)), ("initrd.img-*", initrd(slot))):
            found = sorted((system / "boot").glob(pattern))
            if len(found) != 1:
                raise FileNotFoundError(2, f"{len(found)} files instead of one", f"/boot/{pattern}")
            target = self.efi / name
            target.parent.mkdir(parents=True, exist_ok=True)
            with open(found[0], "rb") as source, open(target, "wb") as file:
                shutil.copyfileobj(source, file)
                file.flush()
                os.fsync(file.fileno())
        self._sync()

    def try_slot(self, slot: str, title: str, tree: HashTree) -> None:
        """Start a slot next, and the other one again when its tries are used up."""
        self.remove(slot)
        number = 1 + max((entry.number for entry in self.entries()), default=0)
        folder = self.efi / ENTRIES
        path = folder / f"argosy-{slot}-{number}+{TRIES}.conf"
        entry = text(slot, number, title, tree)
        write_atomically(path, entry.encode(), sync=True, temporary=folder / "new.part")  # only *.conf is read
        self._sync()

    def keep(self, slot: str) -> None:
        """Mark a slot's system as good, which ends the boot counting."""
        entry = self.entry(slot)
        if entry is not None and entry.tries is not None:
            entry.path.rename(entry.path.with_name(f"argosy-{slot}-{entry.number}.conf"))
            self._sync()

    def _sync(self) -> None:
        """Make the entries durable: a FAT directory can only be synced with its file system."""
        os.sync()
