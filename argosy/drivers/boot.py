"""``argosy-boot``: the launcher, which is installed outside the slots and starts the image in one of them.

A new version is on trial: when it crashes, hangs, or loses power before the updater has found it
healthy, the launcher returns to the version before.  It imports only the standard library, and modules
that do the same, because the launcher must work whatever an image contains.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from argosy_core.rules.version import VERSION, sort_key
from argosy_core.rules.window import python_of
from kernel.ports.boot_record import TRIES, BootRecord
from kernel.util.atomic_file import sync_directory, write_atomically

#: Exit status of a host process that asks to be restarted from the slot that the boot record names.
REBOOT = 79
#: The most tries that are refunded: a version that keeps asking for restarts does not work.
REFUNDS_MAX = 10
SLOTS = ("A", "B")
#: The name of the only file of an image that is a file system.
IMAGE = "image"
#: Its mount options, and the timeout of mounting in seconds.
MOUNT_OPTIONS = "ro,nodev,nosuid"
MOUNT_S = 60.0
#: A slot that holds only Argosy is started by this module, and states its version in this file; see
#: ``slots/entry_files.py``.
ENTRY_MODULE = "cli.main"
VERSION_FILE = "fleet/version.py"


def _copies(folder: Path) -> list[Path]:
    return [folder / "boot-0.json", folder / "boot-1.json"]


def load(folder: Path) -> BootRecord:
    """The newest intact copy of the boot record; a new record if there is none."""
    found = []
    for path in _copies(folder):
        try:
            stored = json.loads(path.read_text())
            if stored["sum"] == _sum(stored["record"]):
                found.append(BootRecord.load(stored["record"]))
        except OSError, ValueError, KeyError, TypeError, AttributeError:
            continue
    return max(found, key=lambda record: record.seq, default=BootRecord())


def _sum(body: Any) -> str:
    return hashlib.sha256(json.dumps(body, sort_keys=True).encode()).hexdigest()


def save(folder: Path, record: BootRecord) -> None:
    """Write the record over its older copy: the newer one stays intact whatever happens."""
    record.seq += 1
    body = record.dump()
    path = _copies(folder)[record.seq % 2]
    data = json.dumps({"record": body, "sum": _sum(body)}).encode()
    write_atomically(path, data, mode=0o600, sync=True, temporary=path.with_suffix(".part"))
    sync_directory(folder)


def choose(folder: Path) -> tuple[str, BootRecord]:
    """The slot to start now (empty: the initial installation).  A slot on trial loses one of its tries."""
    record = load(folder)
    if record.trial:
        if not record.image(record.trial).is_whole:
            record.give_up("its slot is not whole", "damaged")
        elif record.tries <= 0:
            record.give_up(f"it ended {TRIES} times before it was found good", "crashed")
        else:
            record.tries -= 1
        save(folder, record)
    if record.trial:
        return record.trial, record
    if record.active and not record.image(record.active).is_whole:
        record.active = record.other if record.image(record.other).is_whole else ""
        save(folder, record)
    return record.active, record


def root_of(folder: Path, slot: str, record: BootRecord) -> Path:
    """Where the files of a slot's image are: in its directory, or where its file system is mounted."""
    return folder / f"{slot}.mounted" if record.image(slot).source else folder / slot


def mount(folder: Path, slot: str, record: BootRecord) -> None:
    """Mount a slot that is a file system, read-only; raises ``OSError`` with the message of mount(8)."""
    source = record.image(slot).source
    target = root_of(folder, slot, record)
    if not source:
        return
    target.mkdir(exist_ok=True, mode=0o755)
    if os.path.ismount(target):  # an earlier image is still mounted
        run("umount", "--lazy", str(target))
    run("mount", "-o", MOUNT_OPTIONS, source, str(target))


def version_in(source: str) -> str:
    """Return the version that the text of a ``version.py`` states, or an empty string."""
    found = re.search(r'^VERSION = "(\d+\.\d+\.\d+)"', source, re.MULTILINE)
    return found[1] if found else ""


def why_outdated(root: Path) -> str:
    """Return why the Argosy in a slot is too old for this Python and its libraries, or an empty string."""
    try:
        version = version_in((root / VERSION_FILE).read_text(errors="replace"))
    except OSError:
        return ""
    if not version or python_of(version) == python_of(VERSION) or sort_key(version) > sort_key(VERSION):
        return ""
    return f"its Argosy {version} is made for Python {python_of(version)}, and the package has {python_of(VERSION)}"


def run(*command: str) -> None:
    """Run a program; raises ``OSError`` with its message if it fails."""
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=MOUNT_S, check=False)
    except subprocess.TimeoutExpired:
        raise OSError(f"{' '.join(command)}: not done in {MOUNT_S:g} s") from None
    if done.returncode:
        raise OSError(done.stderr.strip() or f"{' '.join(command)}: exit status {done.returncode}")


class Launcher:
    """Starts the host process of a machine, and restarts it from another slot when it must."""

    def __init__(self, home: Path, arguments: list[str]) -> None:
        self.folder = home / "slots"
        self.arguments = arguments
        self._child: subprocess.Popen[bytes] | None = None
        self._stopping = False

    def run(self) -> int:
        """Run until told to stop, or until a version that is known to be good ends; returns the exit status."""
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, self._stop)
        status = 0
        while not self._stopping:
            slot, record = self._choose()
            if self._stopping:
                self._refund(slot)
                break
            try:
                if slot:
                    mount(self.folder, slot, record)
            except OSError as error:
                self._give_up(slot, f"its file system cannot be mounted: {error}")
                continue
            if slot and (why := why_outdated(root_of(self.folder, slot, record))):
                self._give_up(slot, why)
                continue
            status = self._run_host(slot, record)
            if self._stopping or status == REBOOT:
                self._refund(slot)  # a deliberate exit
                continue
            now = load(self.folder)
            if slot and now.trial == slot:
                _log(f"version {record.image(slot).version} on trial ended with {status}; {now.tries} tries are left")
                time.sleep(0.2)
                continue
            if slot and record.trial == slot and now.active != slot:
                continue  # its trial was ended while it ran
            return status  # an init system starts us again
        return status

    def _choose(self) -> tuple[str, BootRecord]:
        """The slot to start; one on trial only if the loss of a try can be written to the disk."""
        try:
            return choose(self.folder)
        except OSError as error:
            _log(f"the boot record cannot be written: {error}; starting the last good version")
            record = load(self.folder)
            return record.active if record.image(record.active).is_whole else "", record

    def _give_up(self, slot: str, why: str) -> None:
        """Mark a slot that cannot be started, so that it is not tried again until it is rewritten."""
        _log(f"slot {slot} is not started: {why}")
        now = load(self.folder)
        if now.trial == slot:
            now.give_up(why, "damaged")
        now.slots[slot].state = "unreadable"
        if not self._save(now):
            time.sleep(1.0)

    def _refund(self, slot: str) -> None:
        now = load(self.folder)
        if slot and now.trial == slot and now.refunds < REFUNDS_MAX:
            now.tries, now.refunds = min(TRIES, now.tries + 1), now.refunds + 1
            self._save(now)

    def _save(self, record: BootRecord) -> bool:
        try:
            save(self.folder, record)
        except OSError as error:
            _log(f"the boot record cannot be written: {error}")
            return False
        return True

    def _stop(self, number: int, _: Any) -> None:
        self._stopping = True
        if self._child is not None:
            self._child.send_signal(number)

    def _run_host(self, slot: str, record: BootRecord) -> int:
        """Run the host process until it exits or its trial times out; returns its exit status."""
        environment = {**os.environ, "ARGOSY_SLOT": slot or "-"}
        if slot:
            environment["PYTHONPATH"] = str(root_of(self.folder, slot, record))
            environment["PYTHONPYCACHEPREFIX"] = str(self.folder / "pycache" / slot)  # an image stays as it was signed
            environment["ARGOSY_RELEASE"] = record.image(slot).version
        began = time.monotonic()
        program = ENTRY_MODULE if slot else "argosy"
        self._child = subprocess.Popen([sys.executable, "-P", "-m", program, *self.arguments], env=environment, cwd="/")
        while True:
            try:
                return self._child.wait(1.0)
            except subprocess.TimeoutExpired:
                now = load(self.folder) if slot else record
                if slot and now.trial == slot and time.monotonic() - began > now.trial_s and not self._stopping:
                    now.give_up(f"it was not found good in {now.trial_s:g} s", "hung")
                    self._save(now)
                    self._child.kill()


def _log(text: str) -> None:
    print(f"argosy-boot: {text}", file=sys.stderr, flush=True)


def main() -> None:
    """``argosy-boot DIR start ...``: DIR is the host's data directory, the rest are arguments of ``argosy``."""
    if len(sys.argv) < 3 or not Path(sys.argv[1]).is_dir():
        _log("usage: argosy-boot DATA-DIR start [OPTION...]; DATA-DIR must exist")
        sys.exit(2)
    sys.exit(Launcher(Path(sys.argv[1]), sys.argv[2:]).run())


if __name__ == "__main__":
    main()
