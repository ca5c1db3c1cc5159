"""The container guard: enforces :mod:`argosy.drivers.fence` for the containers of a machine.

It is a program of its own (standard library only), one for each machine, so that a frozen or dead host process cannot
cause a second copy of a unit.  It asks the engine to stop the fenced containers that have the machine's label.  It also
signals their processes itself, because the engine may hang as well.  It records the containers that it signals in a
file beside the lease file, but other threads do all that may wait for the disk.  It never starts a container.
Containers that follow their storage are left to :mod:`argosy.drivers.storage_watch`.

usage: python -I -S container_guard.py ENGINE_SOCKET LEASE_FILE MACHINE [CUT_OFF_FILE]
"""

from __future__ import annotations

import errno
import fcntl
import glob
import http.client
import json
import os
import select
import signal
import socket
import sys
import threading
import time
import urllib.parse
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

if not __package__:  # started by its path; the folder that holds the packages comes last, after the standard library
    sys.path.append(os.path.abspath(os.path.join(__file__, "../../..")))

from argosy.drivers.fence import FENCE_S_MAX, KILL_POLL_S, LeaseFile, Stage, boottime
from argosy.drivers.guard_reports import Reporter
from argosy.drivers.machine.daemon import daemonize
from argosy.drivers.machine.errand import Errand
from argosy.drivers.machine.processes import has_ended, is_same_process, visible_start
from argosy.drivers.storage_watch import STORAGE_LABEL, Firewall, StorageWatch, followed
from kernel.util.atomic_file import write_atomically
from kernel.util.unix_http import UnixConnection

#: Seconds between two polls of the engine while the lease is valid, and after it has expired.
POLL_S = 2.0
EXPIRED_POLL_S = 0.2
#: Longest time between two reads of the lease file, in seconds.
LEASE_POLL_S = 0.25
#: Seconds that the engine has to answer.
ENGINE_S_MAX = 2.0
#: Seconds without a fenced container after which the guard exits.
IDLE_S = 120.0
#: Signalled containers that are remembered.
ENDED_MAX = 1000
#: The storage is probed once the lease leaves less than so many seconds until the kill.
_DOUBT_S = 2.6
#: Seconds for which a signal waits for the disk.
_DISK_S_MAX = 0.05
LOCK_FILE = "guard.lock"
ENDED_FILE = "guard.ended"
#: The lock that only a guard of this version holds.  Guards of all versions hold :data:`LOCK_FILE`.
CURRENT_LOCK_FILE = "guard.4.lock"
#: A guard holds this lock while it has signalled containers that are not recorded yet.
RECORDING_LOCK_FILE = "guard.recording"
RECORD_FILE = "container.json"  # in units/*
#: The engine's names of signals, without ``SIG``; its real-time signals are those of glibc.
_SIGNALS = {
    **{name.removeprefix("SIG"): int(number) for name, number in signal.Signals.__members__.items()},
    **{f"RTMIN+{n}".removesuffix("+0"): 34 + n for n in range(16)},
    **{f"RTMAX-{n}".removesuffix("-0"): 64 - n for n in range(15)},
}


class FirstProcess(NamedTuple):
    """The first process of a container."""

    pid: int
    start: str  # the kernel's start time; empty if the process is not visible here
    stop_signal: int
    follows: tuple[str, ...] = ()  # the mount points of the volumes that it runs with, instead of the lease

    @property
    def is_alive(self) -> bool:
        """Whether it is known to run."""
        return is_same_process(self.pid, self.start)

    def kill(self, number: int) -> bool:
        """Send a signal without the engine, unless the process id was reused; returns whether it was sent."""
        if not self.is_alive:
            return False
        try:
            os.kill(self.pid, number)
        except OSError:
            return False
        return True


def stop_signal_number(name: str) -> int:
    """The signal of StopSignal= or of an image's STOPSIGNAL: ``SIGQUIT``, ``quit`` or ``3``; by default SIGTERM."""
    if name.isascii() and name.isdigit() and 0 < int(name) < signal.NSIG:
        return int(name)
    return _SIGNALS.get(name.upper().removeprefix("SIG"), int(signal.SIGTERM))


class Guard:
    """Watches the lease and stops fenced containers when it expires.  ``path`` is the engine's socket."""

    def __init__(self, path: str, lease_path: str, machine: str, cut_off_path: str = "") -> None:
        """``cut_off_path``: a file in memory that gets the uptime while a container's traffic is refused."""
        self._cut_off_path = cut_off_path
        self._watches: dict[str, StorageWatch] = {}  # by container
        self._engine_path = path
        self._lease = LeaseFile(lease_path)
        self._machine = machine
        self._folder = os.path.dirname(lease_path)
        self._reporter = Reporter(self._folder)
        self.running: dict[str, FirstProcess] = {}  # by container
        self.ended = self.read_ended()  # when the last run of each container got its first signal
        self._signalled: dict[str, FirstProcess | None] = {}  # the process of that run, if this guard has sent it
        self._stage = Stage.RUN
        self._stopped: set[str] = set()  # containers that have their stop signal
        self._needed_at = boottime()
        self._polled_at = 0.0
        self._recorded: dict[str, FirstProcess] = {}  # the running containers in the host's records
        self._is_wanted = True
        self._is_asked_to_exit = False
        self._reading, self._saving = Errand(self._load_records), Errand(self._save)
        self._looking, self._announcing = Errand(self._look_at_lock), Errand(self._announce_cut_off)
        self._recording = _open_lock(self._folder, RECORDING_LOCK_FILE)

    def pin(self) -> None:
        """Wait for no disk from now on."""
        folder, name = os.path.split(self._engine_path)  # /var/run is a link on the disk
        self._engine_path = os.path.join(os.path.realpath(folder), name)
        self._reading.run()
        self._lease.pin()

    def run(self) -> None:
        """Enforce the lease until there is nothing left to guard."""
        while True:
            self.check()
            if self._is_idle() or (self._is_asked_to_exit and self._is_needless()):
                return
            time.sleep(self._timeout())

    def ask_to_exit(self, *_: object) -> None:
        """Handle SIGTERM, which systemd sends to all remaining processes at the end of a shutdown."""
        self._is_asked_to_exit = True

    def check(self) -> None:
        """Do what the lease demands now."""
        stage = self._stage = self._lease.stage()
        if not self._saving.is_pending:
            fcntl.flock(self._recording, fcntl.LOCK_UN)
        if stage is not Stage.RUN:
            self._read_records()
        self._follow_storage()
        if stage is Stage.RUN:
            if boottime() - self._polled_at >= POLL_S:
                self._poll_engine()
            self.rearm()
            return
        if stage is Stage.KILL:  # without waiting for the engine
            self._kill(self._exclusive())
        self._poll_engine()
        self._follow_storage()
        self._signal_containers()

    def _exclusive(self) -> list[str]:
        """The containers that stop with the lease; not one that has just ended by itself while it was watched."""
        ended = {name for name, one in self.running.items() if one.follows and one.start and not one.is_alive}
        return [container for container in self.running if container not in self._watches and container not in ended]

    def _kill(self, containers: list[str]) -> None:
        self.write_ended(containers)
        for container in containers:
            self.running[container].kill(signal.SIGKILL)

    def _follow_storage(self) -> None:
        """A container that cannot be watched stops with the lease."""
        for container in [one for one in self._watches if one not in self.running or not self.running[one].is_alive]:
            self._watches.pop(container).close()
        for container, process in self.running.items():
            if container not in self._watches and process.follows and process.is_alive:
                with suppress(RuntimeError):
                    firewall = Firewall(process.pid, partial(is_same_process, process.pid, process.start))
                    self._watches[container] = StorageWatch(process.follows, firewall)
        has_lease = not self._lease.is_over()
        is_in_doubt = self._lease.seconds_to_kill() < _DOUBT_S
        self._kill([one for one, watch in self._watches.items() if watch.must_end(has_lease, is_in_doubt)])
        if self._cut_off_path and not has_lease and any(watch.verdict.refuses for watch in self._watches.values()):
            self._announcing.run()
        self._reporter.step({name: watch.verdict.refuses for name, watch in self._watches.items()}, has_lease)

    def _announce_cut_off(self) -> None:
        folder = os.path.dirname(self._cut_off_path)
        if os.path.realpath(folder) == folder and os.stat(folder).st_uid == os.geteuid():  # it may be in /dev/shm
            write_atomically(self._cut_off_path, f"{int(boottime())}\n".encode())

    def _timeout(self) -> float:
        if self._stage is Stage.KILL:
            return EXPIRED_POLL_S
        return min(self._lease.timeout(self._stage), LEASE_POLL_S if self._stage is Stage.RUN else EXPIRED_POLL_S)

    def _is_idle(self) -> bool:
        """Whether it may exit.  A host process that needs the guard touches the lock file."""
        if boottime() - self._needed_at < IDLE_S:
            return False
        self._is_wanted = True
        self._looking.run(_DISK_S_MAX)
        return not self._is_wanted

    def _is_needless(self) -> bool:
        """Whether no fenced container runs, and none can be starting, because the engine has gone."""
        if not self._is_engine_gone():
            return False
        self._read_records()
        if self._reading.is_pending or self._saving.is_pending:
            return False
        return all(process.start and has_ended(process.pid, process.start) for process in self.running.values())

    def _is_engine_gone(self) -> bool:
        with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as probe:
            return probe.connect_ex(self._engine_path) in (errno.ENOENT, errno.ECONNREFUSED)
        return False

    def _look_at_lock(self) -> None:
        try:
            self._is_wanted = time.time() - os.stat(os.path.join(self._folder, LOCK_FILE)).st_mtime <= IDLE_S
        except OSError:
            self._is_wanted = False

    # -- finding containers ------------------------------------------------------------------------

    def _request(self, method: str, path: str) -> Any:
        """The engine's answer, or None if it refuses; raises ``OSError`` if it does not answer."""
        seconds = ENGINE_S_MAX
        if self._stage is not Stage.KILL:  # an engine that hangs must not delay SIGKILL
            seconds = min(seconds, self._lease.seconds_to_kill())
            if seconds <= 0:
                raise TimeoutError
        connection = UnixConnection(self._engine_path, seconds)
        try:
            connection.request(method, path, headers={"Host": "engine"})
            self._await_answer(connection, boottime() + seconds)
            response = connection.getresponse()
            data = response.read()
            if response.status >= 300:
                return None
            return json.loads(data) if data else {}
        except (http.client.HTTPException, ValueError) as error:
            raise OSError(str(error)) from error
        finally:
            connection.close()

    def _await_answer(self, connection: UnixConnection, deadline: float) -> None:
        """A slow engine must delay neither a probe of the storage nor a refusal."""
        answer = select.poll()
        answer.register(connection.sock, select.POLLIN)
        while (seconds := deadline - boottime()) > 0:
            if answer.poll(1000 * min(seconds, EXPIRED_POLL_S)):
                return
            self._follow_storage()
        raise TimeoutError

    def _poll_engine(self) -> None:
        """List the fenced containers; if the engine does not answer, keep the previous list."""
        labels = [f"argosy.machine={self._machine}", "argosy.fenced=true"]
        query = urllib.parse.urlencode({"all": "1", "filters": json.dumps({"label": labels})})
        try:
            listed = self._request("GET", f"/containers/json?{query}")
            if listed:
                self._needed_at = boottime()
            if listed is not None:
                running = [entry["Id"] for entry in listed if entry["State"] in ("running", "paused", "restarting")]
                processes = {name: self._process_of(name) for name in running}
                self.running = {name: self.running[name] for name in running if name in self.running}
                for name, process in processes.items():
                    self._note_running(name, process)
        except OSError, KeyError, TypeError:
            if any(process.is_alive for process in self.running.values()):
                self._needed_at = boottime()
        self._polled_at = boottime()

    def _process_of(self, container: str) -> FirstProcess:
        """Return the first process of a running container. It may have been started again since the last poll."""
        known = self.running.get(container)
        return known if known is not None and known.is_alive else self._inspect(container)

    def _note_running(self, container: str, process: FirstProcess) -> None:
        """Remember the process of a container. Nothing that was known about an earlier run applies to a new one."""
        known = self.running.get(container)
        if known is not None and process.pid in (0, known.pid) and process.start in ("", known.start):
            return  # It is the known run, which may just have ended.
        self.running[container] = process
        self._stopped.discard(container)
        if container in self._watches:
            self._watches.pop(container).close()

    def _inspect(self, container: str) -> FirstProcess:
        found = self._request("GET", f"/containers/{container}/json")
        pid = int(found["State"]["Pid"]) if found else 0
        name = (found["Config"].get("StopSignal") or "") if found else ""  # the image's, unless the unit has one
        label = (found["Config"].get("Labels") or {}).get(STORAGE_LABEL, "") if found else ""
        return FirstProcess(pid, visible_start(pid, container), stop_signal_number(name), followed(label))

    def _read_records(self) -> None:
        """Add the containers that the host process has recorded; the engine may not have listed them yet."""
        self._reading.run(_DISK_S_MAX)
        for container, process in self._recorded.items():
            known = self.running.get(container)
            if process.is_alive and (known is None or not known.is_alive):
                self._note_running(container, process)

    def _load_records(self) -> None:
        found = {}
        for path in glob.glob(os.path.join(glob.escape(self._folder), "units", "*", RECORD_FILE)):
            try:
                with open(path) as file:
                    record = json.load(file)["running"]
                process = FirstProcess(record["pid"], record["start"], stop_signal_number(record["stop_signal"]))
                if record["fenced"]:
                    found[record["id"]] = process._replace(follows=followed(record.get("follows", "")))
            except OSError, ValueError, KeyError, TypeError:
                continue
        self._recorded = found

    # -- stopping them -----------------------------------------------------------------------------

    def _signal_containers(self) -> None:
        """Send each container its stop signal once, or SIGKILL each time; directly if the engine does not answer."""
        is_final = self._stage is Stage.KILL
        due = [container for container in self._exclusive() if is_final or container not in self._stopped]
        self.write_ended(due)
        for container in due:
            self._stopped.add(container)
            process = self.running[container]
            number = signal.SIGKILL if is_final else process.stop_signal
            try:
                self._request("POST", f"/containers/{container}/kill?signal={int(number)}")
            except OSError:
                process.kill(number)

    def rearm(self) -> None:
        """The lease is valid.  The exit of a signalled container is still attributed to the fence for a while."""
        self._stopped.clear()
        before = boottime() - FENCE_S_MAX
        survivors = [container for container in self.running if self.ended.get(container, before) < before]
        for container in survivors:
            del self.ended[container]
        if survivors:
            self._save_ended()

    # -- the record of signalled containers --------------------------------------------------------

    def read_ended(self) -> dict[str, float]:
        """The containers that a guard has signalled, and when."""
        try:
            with open(os.path.join(self._folder, ENDED_FILE)) as file:
                return dict(json.load(file))
        except OSError, ValueError:
            return {}

    def write_ended(self, containers: list[str]) -> None:
        """Record containers before they are signalled, so that whoever sees them exit knows the cause.

        If the disk does not answer, a lock says so until it does.
        """
        processes = {container: self.running.get(container) for container in containers}
        new = [name for name in containers if name not in self.ended or self._signalled.get(name) != processes[name]]
        if new:
            self._signalled.update(processes)
            self.ended.update(dict.fromkeys(new, boottime()))
            self._save_ended()
            if self._saving.is_pending:
                with suppress(BlockingIOError):  # the host is looking at it
                    fcntl.flock(self._recording, fcntl.LOCK_EX | fcntl.LOCK_NB)

    def _save_ended(self) -> None:
        self.ended = dict(list(self.ended.items())[-ENDED_MAX:])
        self._signalled = {name: process for name, process in self._signalled.items() if name in self.ended}
        self._saving.run(_DISK_S_MAX)

    def _save(self) -> None:
        write_atomically(os.path.join(self._folder, ENDED_FILE), json.dumps(self.ended.copy()).encode())


def _open_lock(folder: str, name: str) -> int:
    return os.open(os.path.join(folder, name), os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)


def _replace_earlier(lock: int, lease_path: str) -> None:
    """Take the lock of all versions.  A guard that holds it has outlived an upgrade, and is ended."""
    while True:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return
        except BlockingIOError:
            with suppress(OSError, ValueError):  # it has just started or ended
                pid = int(os.pread(lock, 32, 0))
                with open(f"/proc/{pid}/cmdline", "rb") as file:
                    if pid != os.getpid() and os.fsencode(lease_path) in file.read().split(b"\0"):
                        os.kill(pid, signal.SIGKILL)
        time.sleep(KILL_POLL_S)


def _take_office(lock: int, lease_path: str, ready: int) -> None:
    """Replace an earlier guard, and tell the host process.  This one enforces the fence meanwhile."""
    with suppress(OSError):  # the host process reports that the guard did not start
        _replace_earlier(lock, lease_path)
        os.ftruncate(lock, 0)
        os.write(lock, f"{os.getpid()}\n".encode())
        os.write(ready, b".")
    os.close(ready)


def main() -> None:
    """Become a daemon, unless the machine has a guard already."""
    path = sys.argv[1]
    lease_path = sys.argv[2]
    machine = sys.argv[3]
    ready = daemonize({b".": 0})
    for ignored in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        signal.signal(ignored, signal.SIG_IGN)
    os.chdir("/")
    folder = os.path.dirname(lease_path)
    lock = _open_lock(folder, LOCK_FILE)
    current = _open_lock(folder, CURRENT_LOCK_FILE)
    guard = Guard(path, lease_path, machine, *sys.argv[4:5])
    try:
        fcntl.flock(current, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.write(ready, b".")  # another guard runs
        return
    signal.signal(signal.SIGTERM, guard.ask_to_exit)
    guard.pin()
    threading.Thread(target=_take_office, args=(lock, lease_path, ready), daemon=True).start()
    guard.run()


if __name__ == "__main__":
    main()
