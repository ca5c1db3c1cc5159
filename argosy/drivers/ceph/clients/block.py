"""Block volumes: ext4 on an RBD image, through the kernel's client or through FUSE and a loop device."""

from __future__ import annotations

import errno
import json
import re
import signal
import struct
from abc import abstractmethod
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from functools import partial
from pathlib import Path

from kernel.ports.replicated import StorageError

from .client import CONNECT_S, END_S, Client, is_local
from .mount_table import Mount, mount_at
from .programs import FORCED_S, LONG_S, PROGRAM_S, SYSCALLS

RBD_BUS = Path("/sys/bus/rbd")
#: The features of a new file system.  Any machine may have to repair it, and e2fsprogs before 1.47, as in Ubuntu 22.04,
#: refuses the newer defaults.
FEATURES = (
    "none,has_journal,ext_attr,resize_inode,dir_index,filetype,extent,64bit,flex_bg,sparse_super,large_file,huge_file,"
    "dir_nlink,extra_isize,metadata_csum"
)
_BLOCK = 4096
#: From the first block of ext4: the low half of its number of blocks, its state, its features, and the high half.
_SUPERBLOCK = struct.Struct("<1028xI50xH36xI236xI")
_HAS_ERRORS = 2
_NEEDS_RECOVERY = 4
#: How e2fsck and mount say that a file system needs more than the routine repairs.
_DAMAGED = re.compile("RUN fsck MANUALLY|Structure needs cleaning|bad superblock|Bad magic number")
_REPORT_LINES = 40
_IN_USE = "it is still in use: its device was not released"
#: How kernels show that ext4 has stopped writing.
_STOPPED = frozenset({"ro", "emergency_ro", "shutdown"})


class BlockClient(Client):
    """The file system; subclasses provide the device."""

    def connect(self) -> str:
        volume = self.record.volume
        if volume.snapshot:
            self.helper.do("block", "clone", self.record.image.partition("+")[0], volume.snapshot, self.record.image)
        return self._map()

    def mount(self, sync: bool) -> None:
        # A new image reads as zeros, so its inode tables need no writing.
        mode = "ro" if self.record.volume.snapshot else "sync" if sync else "async"
        options = f"{mode},noatime,errors=remount-ro,noinit_itable,_netdev"
        command = ("mount", "--no-canonicalize", "--types=ext4", "--options")
        if mounted := mount_at(self.place.mount):
            if mode != "ro" and sync != ("sync" in mounted.options):
                self.programs.run(*command, f"remount,{options}", mounted.source, self.place.mount)
            return
        try:
            with self._device() as device:
                size = self._prepare(device)
                self.programs.run(*command, options, device, self.place.mount)
        except StorageError as error:
            if _DAMAGED.search(str(error)):
                raise StorageError(str(error), errno.EUCLEAN) from None
            raise
        with suppress(StorageError):  # the volume is usable at its old size, and ``grow`` tells the reason
            if mode != "ro" and 0 < size < self._size():
                self.grow()

    def repair(self) -> str:
        """Let e2fsck do whatever it proposes, and return its last lines."""
        with self._device() as device:
            said = self.programs.run("e2fsck", "-f", "-y", device, timeout_s=LONG_S, accept=(0, 1))
        return "\n".join([line for line in said.decode(errors="replace").splitlines() if line][-_REPORT_LINES:])

    def grow(self) -> None:
        """Let the mounted file system fill its image."""
        if mounted := mount_at(self.place.mount):
            self._resize_device(mounted.source, self._size())
            self.programs.run("resize2fs", mounted.source, timeout_s=10 * PROGRAM_S)

    def disconnect(self, force: bool) -> None:
        self._unmap(force)
        if self.record.volume.snapshot and not force:
            with suppress(StorageError):  # then it goes with its snapshot
                self.helper.do("block", "delete_clone", self.record.image)

    def problem(self, mounts: dict[str, Mount]) -> str:
        mounted = mounts.get(str(self.place.mount))
        has_stopped = mounted and mounted.options & _STOPPED and not self.record.volume.snapshot
        return super().problem(mounts) or ("its file system became read-only after an error" if has_stopped else "")

    def _prepare(self, device: str) -> int:
        """Format a new image, or recover one after a crash; returns the size of the file system that it had."""
        head = self.programs.run(*SYSCALLS, "read_head", device, str(_BLOCK))
        if len(head) != _BLOCK:
            raise StorageError(f"{device} cannot be read")
        if not self.helper.ask(bool, "block", "is_formatted", self.record.image):
            if not any(head):  # mkfs writes this block last
                self._format(device)
            self.helper.do("block", "mark_formatted", self.record.image)
        low, state, features, high = _SUPERBLOCK.unpack_from(head)
        if state & _HAS_ERRORS:
            self.programs.run("e2fsck", "-p", device, timeout_s=LONG_S, accept=(0, 1))
        elif features & _NEEDS_RECOVERY:
            with suppress(StorageError):  # then the kernel replays the journal, with a request for each block
                self.programs.run("e2fsck", "-p", "-E", "journal_only", device, accept=(0, 1))
        return int(high << 32 | low) * _BLOCK

    def _format(self, device: str) -> None:
        content = self.place.runtime / "empty"
        (content / "data").mkdir(parents=True, exist_ok=True)
        (content / "data").chmod(0o755)
        layout = ("-b", str(_BLOCK), "-m", "0", "-E", "nodiscard,lazy_itable_init=1,lazy_journal_init=1")
        self.programs.run("mkfs.ext4", "-q", *layout, "-O", FEATURES, "-d", content, device, timeout_s=10 * PROGRAM_S)

    def _size(self) -> int:
        return self.helper.ask(int, "block", "size", self.record.image)

    @abstractmethod
    def _map(self) -> str:
        """Open the image, and return the client's address."""

    @abstractmethod
    def _device(self) -> AbstractContextManager[str]:
        """The block device, which lasts beyond the context if it is mounted by then."""

    @abstractmethod
    def _resize_device(self, device: str, size: int) -> None:
        """Make the device as large as its image."""

    @abstractmethod
    def _unmap(self, force: bool) -> None:
        """Close the image."""


class KernelBlock(BlockClient):
    """The module ``rbd``."""

    def abort(self) -> None:
        """The kernel cannot: its requests wait until the storage answers, or refuses them."""

    def _map(self) -> str:
        before = self._mapped()
        image = f"{self.helper.connection.pool} {self.record.image} -"
        self._connect_kernel(lambda monitors, options: self._tell("add", f"{monitors} {options} {image}", CONNECT_S))
        return _only(self._mapped().keys() - before)

    def _device(self) -> AbstractContextManager[str]:
        number = self._mapped().get(self.record.address)
        if number is None:
            raise StorageError("its device was unmapped")
        return nullcontext(f"/dev/rbd{number}")

    def _resize_device(self, device: str, size: int) -> None:
        self.programs.run("dd", f"of={RBD_BUS}/devices/{device.removeprefix('/dev/rbd')}/refresh", stdin="1")

    def _unmap(self, force: bool) -> None:
        for address, number in self._mapped().items():
            if address == self.record.address and not force:
                self.programs.wait(partial(self._remove, number, END_S), _IN_USE, END_S, poll_s=0.2)
            elif address == self.record.address:
                self._remove(f"{number} force", FORCED_S)
            elif not self.record.address:  # of an attempt that was cut short; the kernel keeps one that is in use
                self._remove(number, FORCED_S)

    def _remove(self, request: str, timeout_s: float) -> bool:
        try:
            self._tell("remove", request, timeout_s)
        except StorageError:
            return self.record.address not in self._mapped()
        return True

    def _mapped(self) -> dict[str, str]:
        """The numbers of the image's devices, by the address of their clients."""
        found = {}
        for device in (RBD_BUS / "devices").iterdir():
            with suppress(OSError):  # it is being removed
                if (device / "name").read_text().strip() == self.record.image:
                    found[(device / "client_addr").read_text().strip()] = device.name
        return found

    def _tell(self, action: str, request: str, timeout_s: float) -> None:
        file = RBD_BUS / f"{action}_single_major"
        target = file if file.exists() else RBD_BUS / action
        self.programs.run("dd", f"of={target}", "bs=4096", "status=none", stdin=request, timeout_s=timeout_s)


class FuseBlock(BlockClient):
    """qemu-storage-daemon shows the image as a file."""

    def abort(self) -> None:
        self._signal_daemon(signal.SIGKILL)

    def _map(self) -> str:
        settings = self.helper.connection
        before = self._local_clients()
        self.place.source.touch(0o600)
        image = {"driver": "rbd", "pool": settings.pool, "image": self.record.image, "user": settings.user}
        access = {"conf": str(self._write_configuration()), "cache": {"direct": True}, "discard": "unmap"}
        export = {"type": "fuse", "id": "export", "mountpoint": str(self.place.source), "writable": True}
        node = {"node-name": "image"}
        self._start_daemon(
            "qemu-storage-daemon",
            f"--blockdev={json.dumps({**node, **image, **access})}",
            f"--export={json.dumps({**node, **export, 'allow-other': 'off'})}",
        )
        return _only(self._local_clients() - before)

    @contextmanager
    def _device(self) -> Iterator[str]:
        device = self.programs.run("losetup", "--find", "--show", "--direct-io=on", self.place.source).decode().strip()
        try:
            yield device
        finally:
            self._release_loops()

    def _resize_device(self, device: str, size: int) -> None:
        self.programs.run("truncate", "--no-create", f"--size=>{size}", self.place.source)
        self.programs.run("losetup", "--set-capacity", device)

    def _unmap(self, force: bool) -> None:
        self._release_loops()
        if not force:
            self.programs.wait(lambda: not self._loops(), _IN_USE, END_S)
            self._signal_daemon(signal.SIGTERM)
            self.programs.wait(self._daemon_has_ended, "qemu-storage-daemon did not exit", END_S)
        self.place.unmount(self.place.source, force=True)

    def _release_loops(self) -> None:
        """Let the loop devices go as soon as they are unused."""
        for loop in self._loops():
            with suppress(StorageError, OSError):  # it has just gone
                if (loop / "loop/autoclear").read_text().strip() == "0":
                    self.programs.run("losetup", "--detach", f"/dev/{loop.name}", timeout_s=END_S)

    def _loops(self) -> list[Path]:
        found = []
        for loop in Path("/sys/block").glob("loop*"):
            with suppress(OSError):  # it is unused
                if (loop / "loop/backing_file").read_bytes().rstrip(b"\n") == bytes(self.place.source):
                    found.append(loop)
        return found

    def _local_clients(self) -> set[str]:
        return set(filter(is_local, self.helper.ask(list[str], "block", "clients", self.record.image)))


def _only(addresses: set[str]) -> str:
    if len(addresses) != 1:
        raise StorageError(f"its image has {len(addresses)} new clients on this machine, so none can be fenced safely")
    return addresses.pop()
