"""The real :class:`argosy_core.rules.ingress.floating.Announcer`: keepalived's files, written and read on a thread."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from argosy_core.rules.ingress import keepalived
from argosy_core.rules.ingress.address import Address
from argosy_core.rules.ingress.floating import Announcer, Holding, Share
from argosy_core.rules.ingress.proxy import Done, ProxyError
from argosy_core.rules.network.port import NetworkError
from kernel.util.atomic_file import write_atomically

from ..fence import LeaseFile
from ..units.credentials import Credentials
from . import farewell
from .floating_place import find_place

#: Its name among the directories with the secrets of units, whose names all have a suffix.
NAME = "floating-address"
#: The exit status of timeout(1).
_TIMED_OUT = "124"


class KeepalivedPort(Announcer):
    """``base`` is the machine's directory; HAProxy listens on the two addresses."""

    def __init__(self, base: Path, http: Address, https: Address) -> None:
        self._credentials = Credentials(base)
        self._folder = self._credentials.folder(NAME)
        self._lease = LeaseFile(base / "lease")
        self._addresses = http, https
        self._thread = ThreadPoolExecutor(1, "floating-address")
        self._rendered: tuple[Share, dict[str, str]] | None = None
        self._loaded: dict[str, str] = {}  # the files that keepalived is known to have read
        self._floating: tuple[str, ...] = ()  # the addresses in those files
        self._is_closed = False  # new connections to them are ignored

    @property
    def directory(self) -> str:
        return str(self._folder)

    def is_set_up(self) -> bool:
        return self._credentials.is_trusted() and (self._folder / keepalived.CONFIG).exists()

    def check(self, share: Share, done: Done) -> None:
        self._thread.submit(_run, lambda: self._place(share), done)

    def prepare(self, share: Share | None, done: Done) -> None:
        self._thread.submit(_run, lambda: self._prepare(share), done)

    def apply(self, share: Share | None, done: Done) -> None:
        self._thread.submit(_run, lambda: self._apply(share), done)

    def close_entrance(self, done: Done) -> None:
        self._thread.submit(_run, self._close_entrance, done)

    def has_visitors(self, done: Done) -> None:
        self._thread.submit(_run, lambda: self._is_closed and farewell.has_connections(self._floating), done)

    def dismiss_visitors(self, done: Done) -> None:
        self._thread.submit(_run, lambda: farewell.reset_connections(self._floating), done)

    def repeat_command(self) -> None:
        self._thread.submit((self._folder / keepalived.DUE).touch)

    def remove(self) -> None:
        self._thread.submit(self._open_entrance)
        self._thread.submit(self._credentials.drop, NAME)

    def close(self) -> None:
        """End the thread; keepalived keeps running."""
        self._thread.shutdown(wait=False, cancel_futures=True)

    def _close_entrance(self) -> bool:
        if self._floating and self._read(keepalived.STATE).strip() == "MASTER":
            farewell.ignore_new_connections(self._floating)
            self._is_closed = True
        return self._is_closed

    def _open_entrance(self) -> None:
        if self._is_closed:
            self._is_closed = False
            with suppress(NetworkError):  # The rules expire by themselves.
                farewell.admit_new_connections()

    def _files(self, share: Share) -> dict[str, str]:
        self._floating = share.floating.addresses
        if self._rendered is not None and self._rendered[0] == share:
            return self._rendered[1]
        place = self._place(share)
        files = keepalived.files(share, place)
        has_all_peers = place.peers.keys() == share.floating.peers.keys()
        self._rendered = (share, files) if has_all_peers else None
        return files

    def _place(self, share: Share) -> keepalived.Place:
        return find_place(share, self.directory, *self._addresses)

    def _prepare(self, share: Share | None) -> None:
        self._open_entrance()
        if not self.is_set_up():
            if share is None:
                raise ProxyError("this machine cannot read its settings until the cluster has a quorum")
            self._credentials.write(NAME, "", "", [])
            self._folder.chmod(0o700)
        for stale in self._folder.glob("*.pid"):
            stale.unlink()
        self._rendered = None
        self._loaded = self._files(share) if share is not None else {}
        self._write({keepalived.STATE: "", keepalived.PRIORITY: "0\n", **self._loaded})

    def _apply(self, share: Share | None) -> Holding:
        pid = self._pid()
        state = self._read(keepalived.STATE).strip()
        if pid and share is not None:  # a host that has not read the store updates no routes either
            self._write({keepalived.HEARTBEAT: Path("/proc/uptime").read_text().partition(".")[0]})
        cut_off = self._folder / keepalived.CUT_OFF
        if cut_off.exists() and not self._lease.is_over():
            cut_off.unlink(missing_ok=True)
        if not (pid and state):
            return Holding("starting")
        if share is not None and (files := self._files(share)) != self._loaded:
            is_new = files[keepalived.COMMAND] != self._read(keepalived.COMMAND)
            self._write(files | ({keepalived.RESULT: "", keepalived.DUE: ""} if is_new else {}))
            os.kill(pid, signal.SIGHUP)
            self._loaded = files
        if state != "MASTER":
            return Holding("standby" if state == "BACKUP" else "unready")
        if (result := self._read(keepalived.RESULT).strip()) in ("", "0"):
            return Holding("holding" if result else "moving")
        cause = f"takes over {keepalived.COMMAND_S_MAX} s" if result == _TIMED_OUT else f"exits with status {result}"
        return Holding("moving", f"--floating-command {cause}; its output is in {self._folder / keepalived.OUTPUT}")

    def _pid(self) -> int:
        """Of keepalived; 0 unless it runs."""
        try:
            pid = int(self._read(keepalived.PID_FILE))
            return pid if bytes(self._folder) in Path(f"/proc/{pid}/cmdline").read_bytes() else 0
        except OSError, ValueError:
            return 0

    def _read(self, name: str) -> str:
        try:
            return (self._folder / name).read_text()
        except FileNotFoundError:
            return ""

    def _write(self, files: dict[str, str]) -> None:
        for name, text in files.items():
            write_atomically(self._folder / name, text.encode(), mode=0o600)


def _run(work: Callable[[], object], done: Done) -> None:
    try:
        result = work()
    except (OSError, NetworkError) as error:
        done(None, ProxyError(f"keepalived cannot be configured: {error}"))
    except Exception as error:
        done(None, error)
    else:
        done(result, None)
