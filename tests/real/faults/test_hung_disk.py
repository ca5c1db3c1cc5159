"""The fence stops exclusive units while a disk answers no request at all.  A frozen file system still serves reads."""

from __future__ import annotations

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from argosy.drivers import container_guard
from argosy.drivers.fence import LeaseFile
from argosy.drivers.machine.processes import has_ended, start_time
from argosy.drivers.shim.guard import __file__ as shim_file
from argosy.drivers.units.labels import DIRECTORY_VARIABLE, kill_marked

from ...waiting import wait_until

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="mounting a file system needs root"),
    pytest.mark.skipif(not shutil.which("qemu-storage-daemon"), reason="apt-get install qemu-system-common"),
    pytest.mark.slow("It checks what the simulator replaces, and needs no cluster."),
]
DRIVERS = Path(shim_file).parents[1]
PYTHON = [sys.executable, "-I", "-S"]
#: Like the first process of most containers, it ignores SIGTERM.
DEAF = ["/bin/sh", "-c", "trap '' TERM; exec sleep 1000"]


def run(*words: str | Path) -> str:
    return subprocess.run(words, check=True, capture_output=True, text=True).stdout.strip()


class Disk:
    """A file system with a copy of ``nsenter``, and with ``link``, which leads to the machine's directory."""

    def __init__(self, top: Path, stack: ExitStack) -> None:
        self.stack = stack
        self.root, self.base = top / "disk", top / "base"
        files, image, device = top / "files", top / "image", top / "device"
        for folder in (files, self.root, self.base):
            folder.mkdir()
        shutil.copy(shutil.which("nsenter"), files)
        (files / "link").symlink_to(self.base)
        run("mkfs.ext4", "-q", "-O", "^has_journal", "-d", files, image, "16M")
        device.touch()
        self._server = self.start(
            "qemu-storage-daemon",
            f"--blockdev=driver=file,node-name=f,filename={image}",
            f"--export=type=fuse,id=e,node-name=f,mountpoint={device},writable=on",
        )
        wait_until("the disk is exported", lambda: device.stat().st_size)
        stack.callback(run, "umount", "--lazy", device)
        self._loop = run("losetup", "--find", "--show", "--direct-io=on", device)
        stack.callback(run, "losetup", "--detach", self._loop)
        run("mount", "-o", "noatime", self._loop, self.root)
        stack.callback(run, "umount", "--lazy", self.root)
        stack.callback(kill_marked, str(self.base))
        self.environment = {DIRECTORY_VARIABLE: str(self.base), "PATH": os.environ["PATH"]}
        self.lease = LeaseFile(self.base / "lease")
        self.lease.renew(1000, 1000)

    def start(self, *words: str | Path, **options) -> subprocess.Popen[bytes]:
        process = self.stack.enter_context(subprocess.Popen(words, **options))
        self.stack.callback(process.kill)
        return process

    def container(self, name: str, follows: str = "") -> subprocess.Popen[bytes]:
        """A process with its own network, which the machine's records name as a fenced container."""
        process = self.start("unshare", "--net", *DEAF)
        running = {"id": name, "pid": process.pid, "start": start_time(process.pid), "stop_signal": "", "fenced": True}
        folder = self.base / "units" / name
        folder.mkdir(parents=True)
        (folder / container_guard.RECORD_FILE).write_text(json.dumps({"running": running | {"follows": follows}}))
        return process

    @contextmanager
    def hung(self, stop_in: float, kill_in: float) -> Iterator[None]:
        """The kernel forgets all that nobody holds open, and the lease is renewed for the last time."""
        run(
            "sh",
            "-c",
            f"mount -o remount {self.root}; blockdev --flushbufs {self._loop}; kill -STOP {self._server.pid}",
        )
        try:
            self.lease.renew(stop_in, kill_in)
            yield
        finally:
            self._server.send_signal(signal.SIGCONT)


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Disk]:
    with ExitStack() as stack:
        yield Disk(tmp_path, stack)


@pytest.mark.thorough("It waits for a real time limit.")
def test_a_refusal_that_waits_for_its_program_does_not_delay_the_kill(disk: Disk) -> None:
    """A thread that starts a program must not hold the interpreter's lock while the child waits for the disk."""
    exclusive = disk.container("exclusive")
    disk.container("database", json.dumps([str(disk.root)]))
    disk.lease.renew(0, 1000)  # without an engine, the guard looks for containers only in this stage
    bind = f'mount --bind {disk.root}/nsenter {shutil.which("nsenter")} && exec "$@"'
    guard = [*PYTHON, DRIVERS / "container_guard.py", disk.base / "no-engine", disk.base / "lease", "m"]
    subprocess.run(["unshare", "--mount", "sh", "-c", bind, "sh", *guard], env=disk.environment, check=True)
    wait_until("the database is watched", (disk.root / "argosy-probe").exists)
    with disk.hung(0, 4):
        assert exclusive.wait(20) == -signal.SIGKILL


@pytest.mark.parametrize("linked", ["lease", "engine"])
def test_the_guard_follows_no_symbolic_link(disk: Disk, linked: str) -> None:
    """On Debian, the engine's socket is reached through the link ``/var/run``."""
    container = disk.container("exclusive")
    engine, lease = ((disk.root / "link" if name == linked else disk.base) / name for name in ("engine", "lease"))
    subprocess.run([*PYTHON, DRIVERS / "container_guard.py", engine, lease, "m"], env=disk.environment, check=True)
    with disk.hung(0.3, 1):
        assert container.wait(20) == -signal.SIGKILL


def test_the_shim_follows_no_symbolic_link(disk: Disk) -> None:
    subprocess.run([*PYTHON, DRIVERS / "shim", disk.base, disk.root / "link/lease"], env=disk.environment, check=True)
    with socket.socket(socket.AF_UNIX) as link:
        link.connect(str(disk.base / "shim.sock"))
        command = {"op": "run", "step": "start.0", "main": True, "argv": DEAF, "env": disk.environment}
        link.sendall(json.dumps(command).encode() + b"\n")
        pid = next(event["pid"] for event in map(json.loads, link.makefile()) if event["ev"] == "started")
        start = start_time(pid)
        with disk.hung(0.3, 1):
            wait_until("the process has ended", lambda: has_ended(pid, start), 20)


def test_the_fence_service_follows_no_symbolic_link(disk: Disk) -> None:
    unit = disk.start(*DEAF)
    (disk.base / "cgroup.procs").write_text(f"{unit.pid}\n")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notify:  # systemd passes it as descriptor 3
        service = [*PYTHON, DRIVERS / "systemd", disk.root / "link/lease", disk.base, disk.base]
        process = disk.start("sh", "-c", 'exec "$@" 3<&0', "sh", *service, stdin=notify, stdout=subprocess.DEVNULL)
    wait_until("it has pinned the lease", lambda: "/lease" in Path(f"/proc/{process.pid}/maps").read_text())
    with disk.hung(0.3, 1):
        assert unit.wait(20) == -signal.SIGKILL
