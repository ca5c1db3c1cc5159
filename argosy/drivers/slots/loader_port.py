"""The slots port of a machine that boots from a system image: the boot loader starts a slot, and counts its tries.

The boot record and the boot loader's entries change one after the other, in the order in which a power
cut between them is harmless: at worst, a version on trial is installed or tested again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path

from argosy_core.rules.updates.release import ReleaseError, digest
from kernel.ports.boot_record import BootRecord
from kernel.ports.protocols import Image
from kernel.ports.slot_contents import SlotComparison

from .. import boot
from . import chunking, contents, loader, verity
from .port import HostSlots


class LoaderSlots(HostSlots):
    """Implements :class:`kernel.ports.protocols.Slots` with two partitions and the entries of systemd-boot."""

    has_installed_slot = True

    def __init__(
        self, loop: asyncio.AbstractEventLoop, home: Path, efi: Path, running: str, reboot: Callable[[], None]
    ) -> None:
        """``running`` is the slot that this machine was started from, ``efi`` the mounted EFI system partition."""
        devices = {slot: str(loader.LABELS / name) for slot, name in loader.SYSTEMS.items()}
        super().__init__(loop, home, devices, reboot)
        self._searched: set[str] = set()  # chunks that the running system does not contain
        self._loader = loader.Loader(efi)
        self._running = running
        self._follow_loader()

    def _follow_loader(self) -> None:
        """Update the boot record with the boot loader's choice."""
        record = self.record()
        if record.trial == self._running:
            return
        entry = self._loader.entry(record.trial) if record.trial else None
        if entry is not None and entry.tries == 0:
            record.give_up(f"it was started {loader.TRIES} times and not found good", "crashed")
        elif record.active == self._running:
            return
        record.active = self._running
        boot.save(self.folder, record)

    @property
    def running(self) -> str:
        """The slot that this machine was started from."""
        return self._running

    @property
    def root(self) -> Path:
        """The running image."""
        return Path("/")

    def change_record(self, change: Callable[[BootRecord], None]) -> BootRecord:
        """Change the boot record, and let the boot loader start what it names."""
        record = self.record()
        before = record.trial
        change(record)
        if before and not record.trial:
            if record.active == before:
                self._loader.keep(before)
            else:
                self._loader.remove(before)
        boot.save(self.folder, record)
        if record.trial and not before:
            tree = verity.read(Path(self.devices[record.trial]))
            self._loader.try_slot(record.trial, f"Argosy {record.image(record.trial).version}", tree)
        return record

    def _take_from_slots(self, wanted: set[str]) -> None:
        """Search the system that the machine was installed with, too: no manifest describes it."""
        super()._take_from_slots(wanted)
        if self.record().image(self._running).manifest or wanted <= self._searched:
            return
        device = Path(self.devices[self._running])
        left = verity.read(device).end
        absent = set(wanted)
        for data in chunking.cut(device):
            if (chunk := digest(data)) in absent:
                self.chunks.put(chunk, data)
                absent.remove(chunk)
            left -= len(data)
            if left <= 0:
                break
        self._searched = absent

    def write(self, image: Image) -> str:
        """Write an image to the inactive slot, verify it, and copy its kernel to where the loader finds it."""
        slot = self.record().other
        if slot == self._running:
            raise ReleaseError("bad", f"slot {slot} runs")
        self._loader.remove(slot)
        super().write(image)
        verity.read(Path(self.devices[slot]))  # refuse an image that cannot boot before the machine is drained
        with contents.mounted(self.devices[slot]) as system:
            self._loader.copy_kernel(slot, system)
        return slot

    def compare(self) -> SlotComparison:
        """Compare the running system with the other one, whose blocks dm-verity checks once it is started."""
        device = self.devices[self.record().other]
        verity.read(Path(device))
        with contents.mounted(device) as other:
            return contents.compare(self.root, other)
