"""The slots port of a real host: disk operations run in one thread, one at a time."""

from __future__ import annotations

import asyncio
import os
import shlex
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from .. import boot
from .store import Slots


class HostSlots(Slots):
    """Implements :class:`kernel.ports.protocols.Slots` for a host that ``argosy-boot`` starts."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, home: Path, devices: Mapping[str, str], reboot: Callable[[], None]
    ) -> None:
        """``reboot`` ends this process, so that the launcher, or the machine, starts what the boot record names."""
        super().__init__(home, devices)
        self._loop = loop
        self._reboot = reboot
        self._thread = ThreadPoolExecutor(1, "slots")

    def call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        """Run ``work`` in the thread, then ``done(value, error)`` on the event loop."""

        def ended(future: asyncio.Future[T]) -> None:
            if not future.cancelled():
                error = future.exception()
                done(None if error else future.result(), error)

        self._loop.run_in_executor(self._thread, work).add_done_callback(ended)

    def reboot(self) -> None:
        """End this host, and start the slot that the boot record names."""
        self._loop.call_soon_threadsafe(self._reboot)

    @property
    def running(self) -> str:
        """The slot that this host was started from."""
        return os.environ.get("ARGOSY_SLOT", "")

    @property
    def root(self) -> Path:
        """Where the files of the running image are."""
        return boot.root_of(self.folder, self.running, self.record())

    def check_commands(self) -> list[str]:
        """The programs ``checks/required.d/*`` of the running image."""
        if self.running not in boot.SLOTS:
            return []
        folder = self.root / "checks" / "required.d"
        return sorted(shlex.quote(str(path)) for path in folder.glob("*") if os.access(path, os.X_OK))

    def close(self) -> None:
        """Cancel the work that has not started."""
        self._thread.shutdown(wait=False, cancel_futures=True)
