"""What the clients of block and shared volumes have in common."""

from __future__ import annotations

import ipaddress
import signal
import socket
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from kernel.ports.replicated import StorageError
from kernel.util.atomic_file import write_atomically

from ...machine.processes import has_ended, send_signal, start_time
from ..client_options import client_options
from ..helper import Helper
from .mount_table import Mount, mount_at
from .place import ClientRecord, Place
from .programs import start_daemon

#: Seconds for a client to connect, and to end after its unmount.
CONNECT_S = 25.0
END_S = 10.0
#: Seconds that a kernel client tries this machine's own monitor, and then all of them.
_LOCAL_MONITOR_S = 3
_ANY_MONITOR_S = 15


class Client(ABC):
    """One volume's connection to the storage.  Its state is in the record and in the kernel."""

    def __init__(self, helper: Helper, place: Place, record: ClientRecord) -> None:
        self.helper = helper
        self.place = place
        self.record = record
        self.programs = place.programs

    @abstractmethod
    def connect(self) -> str:
        """Connect without writing, and return the client's address."""

    @abstractmethod
    def mount(self, sync: bool) -> None:
        """Mount the volume at its place, or change the mode of its mount."""

    @abstractmethod
    def abort(self) -> None:
        """Make waiting reads and writes fail, where the client can do so."""

    @abstractmethod
    def disconnect(self, force: bool) -> None:
        """End the client after the unmount; unless forced, fail if a container still has the volume."""

    def problem(self, mounts: dict[str, Mount]) -> str:
        """Why the client no longer works, as far as this machine knows."""
        if self.record.pid and self._daemon_has_ended():
            return "its FUSE client has exited"
        if self.record.was_mounted and str(self.place.mount) not in mounts:
            return "it was unmounted"
        return ""

    def _connect_kernel[T](self, connect: Callable[[str, str], T]) -> T:
        """Call ``connect(monitors, options)``, the local monitor first: the kernel takes 30 s to leave a dead one."""
        settings = self.helper.connection
        options = f"name={settings.user},secret={settings.key},fsid={settings.fsid},ms_mode=prefer-crc,noshare"
        options += ",osdkeepalive=1"  # seconds until a silent OSD makes it ask for a new map; the default is 5
        if local := next(filter(is_local, settings.monitors), None):
            with suppress(StorageError):
                return connect(local, f"{options},mount_timeout={_LOCAL_MONITOR_S}")
        return connect(",".join(settings.monitors), f"{options},mount_timeout={_ANY_MONITOR_S}")

    def _write_configuration(self, **more: str) -> Path:
        options = client_options(self.helper.connection) | more
        path = self.place.runtime / "ceph.conf"
        text = "".join(f'{name} = "{value}"\n' for name, value in options.items())
        write_atomically(path, f"[global]\n{text}".encode(), mode=0o600)
        return path

    def _start_daemon(self, *argv: str | Path) -> None:
        """Start a FUSE client, and wait until it has mounted ``source``."""
        log = self.place.runtime / "log"
        self.record.pid = start_daemon(*argv, log=log)
        self.record.started = start_time(self.record.pid)
        self.place.save(self.record)
        self.programs.wait(
            lambda: self._daemon_has_ended() or mount_at(self.place.source), f"{argv[0]} did not connect", CONNECT_S
        )
        if self._daemon_has_ended():
            raise StorageError(f"{argv[0]} failed: {' '.join(log.read_text(errors='replace')[-400:].split())}")

    def _signal_daemon(self, number: signal.Signals) -> None:
        if not self._daemon_has_ended():
            send_signal([self.record.pid], number)

    def _daemon_has_ended(self) -> bool:
        return has_ended(self.record.pid, self.record.started)


def is_local(address: str) -> bool:
    """Whether ``IP:PORT`` or ``IP:PORT/NONCE`` belongs to this machine.  Nothing is sent."""
    try:
        host = ipaddress.ip_address(address.rpartition(":")[0].strip("[]"))
        with socket.socket(socket.AF_INET6 if host.version == 6 else socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.bind((str(host), 0))
    except OSError, ValueError:
        return False
    return True
