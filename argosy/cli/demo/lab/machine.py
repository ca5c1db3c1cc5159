"""A machine: namespaces for its network, processes, mounts and name, and perhaps a Docker engine.

It shares this machine's files, except for ``/run``, which is empty at each start, and its own changes to ``/etc``.
All of its processes end when its power is cut, or when the process that started it ends.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path

import docker

from kernel.util.unix_http import UnixConnection

from ..engine import SEARCH_PATH
from .network import LabError, Network

#: Seconds within which a program starts or ends, on a machine that is slow and busy.
WAIT_S_MAX = 150.0
#: The first process.  While the shell waits for ``cat``, it reaps orphans.
_INIT = """
name=$1 disk=$2 resolver=$3
mount -n -t tmpfs -o mode=755 tmpfs /run
mkdir /run/cgroup
mount -n --move /sys/fs/cgroup /run/cgroup
mount -n -t sysfs sysfs /sys
mount -n --move /run/cgroup /sys/fs/cgroup
mount -n -t overlay -o "lowerdir=/etc,upperdir=$disk/etc,workdir=$disk/work" overlay /etc
rm -f /etc/resolv.conf /etc/hosts
echo "nameserver $resolver" > /etc/resolv.conf
echo "127.0.0.1 localhost $name" > /etc/hosts
echo "$name" > /proc/sys/kernel/hostname
# A namespace inherits this; Docker drops forwarded packets by default only if it finds forwarding off.
echo 0 > /proc/sys/net/ipv4/ip_forward
cat /proc/sys/kernel/random/uuid > /run/boot_id
mount -n --bind /run/boot_id /proc/sys/kernel/random/boot_id
echo ready
cat
exit
"""


def child_of(process: subprocess.Popen[bytes]) -> int:
    """The process that ``nsenter`` or ``unshare`` has started, by its id outside the machine."""
    listing = ["pgrep", "--parent", str(process.pid)]
    return int(_await("its child", lambda: subprocess.run(listing, capture_output=True, check=False).stdout))


def _await[T](what: str, condition: Callable[[], T]) -> T:
    deadline = time.monotonic() + WAIT_S_MAX
    while not (seen := condition()):
        if time.monotonic() > deadline:
            raise LabError(f"{what}: not within {WAIT_S_MAX:g} s")
        time.sleep(0.05)
    return seen


class Machine:
    """``name`` in ``network``; ``resolver`` is the address in its ``/etc/resolv.conf``."""

    def __init__(self, folder: Path, network: Network, name: str, resolver: str) -> None:
        self.name = name
        self.address = network.addresses[name]
        self.disk = folder / f"{name}.disk"
        self._space = network.space(name)
        self._resolver = resolver
        self._holder: subprocess.Popen[bytes] | None = None
        self._init = 0
        self._started: list[subprocess.Popen[bytes]] = []

    @property
    def is_on(self) -> bool:
        """Whether it has power."""
        return self._holder is not None

    @property
    def process(self) -> Path:
        """The directory of its first process in ``/proc``, through which its files and its network are reached."""
        return Path(f"/proc/{self._init}")

    def process_of(self, container: str) -> Path:
        """The same for a container."""
        with closing(self.engine()) as client:
            return self.process / "root/proc" / str(client.inspect_container(container)["State"]["Pid"])

    def power_on(self) -> None:
        """Start the machine, without any service."""
        for name in ("etc", "work"):
            (self.disk / name).mkdir(parents=True, exist_ok=True)
        apart = ("unshare", "--mount", "--uts", "--pid", "--kill-child", "--mount-proc")
        init = ("sh", "-ec", _INIT, "init", self.name, str(self.disk), self._resolver)
        self._holder = subprocess.Popen(
            ["nsenter", f"--net=/run/netns/{self._space}", *apart, *init],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,  # Ctrl-C is for whoever started the machine
        )
        assert self._holder.stdout is not None
        said = self._holder.stdout.readline()
        if said != b"ready\n":
            raise LabError(f"{self.name} did not start: {said!r}")
        self._init = child_of(self._holder)

    def power_off(self) -> None:
        """Kill all of its processes at once."""
        if self._holder is None:
            return
        if self._init and self._holder.poll() is None:
            with suppress(ProcessLookupError):
                os.kill(self._init, signal.SIGKILL)
        for process in self._started:
            process.send_signal(signal.SIGCONT)  # nsenter stops when its child does
            process.wait(WAIT_S_MAX)
        self._holder.communicate(timeout=WAIT_S_MAX)
        self._holder = None
        self._init = 0
        self._started = []

    def discard(self) -> None:
        """Switch it off, and remove its files and the control groups of its containers."""
        self.power_off()
        for top in Path("/sys/fs/cgroup").glob(f"*/{self._space}"), Path("/sys/fs/cgroup").glob(self._space):
            for group in top:
                for folder, _, _ in os.walk(group, topdown=False):
                    with suppress(OSError):
                        os.rmdir(folder)
        shutil.rmtree(self.disk, ignore_errors=True)

    # -- programs --------------------------------------------------------------------------

    def command(self, *words: str) -> list[str]:
        """A command as it is run there, in the folder of its disk."""
        assert self._init, f"{self.name} is off"
        spaces = ("--net", "--mount", "--uts", "--pid")
        return ["nsenter", "--target", str(self._init), *spaces, f"--wdns={self.disk.parent}", *words]

    def run(self, *words: str, seconds: float = WAIT_S_MAX) -> subprocess.CompletedProcess[str]:
        """Run a program there."""
        return subprocess.run(
            self.command(*words), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=seconds, check=False
        )

    def ok(self, *words: str, seconds: float = WAIT_S_MAX) -> str:
        """Run a program that must succeed; its output."""
        done = self.run(*words, seconds=seconds)
        if done.returncode:
            raise LabError(f"{self.name}: {' '.join(words)}: {done.returncode}: {done.stderr}{done.stdout}")
        return done.stdout

    def spawn(self, *words: str, log: str = "programs") -> subprocess.Popen[bytes]:
        """Start a program that writes to ``LOG.log`` on the disk; signals for it go to :func:`child_of` the result."""
        with (self.disk / f"{log}.log").open("ab") as file:
            process = subprocess.Popen(
                self.command(*words), stdin=subprocess.DEVNULL, stdout=file, stderr=file, start_new_session=True
            )
        self._started.append(process)
        return process

    # -- the engine ------------------------------------------------------------------------

    def start_docker(self, search_path: str = SEARCH_PATH, settings: str = "{}") -> None:
        """Start Docker at its usual socket, with its usual bridge and firewall rules; ``settings``: its daemon.json."""
        clean = ("env", "-i", f"PATH={search_path}")
        (self.disk / "daemon.json").write_text(settings)
        (self.disk / "containerd.toml").write_text('version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\n')
        runtime = (f"--config={self.disk}/containerd.toml", f"--root={self.disk}/containerd")
        self.spawn(*clean, "containerd", *runtime, log="engine")
        _await("containerd", (self.process / "root/run/containerd/containerd.sock").exists)
        options = {
            "config-file": self.disk / "daemon.json",
            "data-root": self.disk / "docker",
            "containerd": "/run/containerd/containerd.sock",
            "cgroup-parent": f"/{self._space}",
        }
        daemon = self.spawn(*clean, "dockerd", *(f"--{key}={value}" for key, value in options.items()), log="engine")
        _await(f"the engine of {self.name}", lambda: daemon.poll() is not None or self._engine_answers())
        if daemon.poll() is not None:
            raise LabError(f"the engine of {self.name} has ended: " + (self.disk / "engine.log").read_text()[-2000:])

    def engine(self) -> docker.APIClient:
        """A client of its engine, which the caller closes."""
        return docker.APIClient(f"unix://{self.process}/root/run/docker.sock", version="auto", timeout=WAIT_S_MAX)

    def _engine_answers(self) -> bool:
        """Asked without the library, which leaks a socket for each connection that fails."""
        with closing(UnixConnection(f"{self.process}/root/run/docker.sock", WAIT_S_MAX)) as connection:
            try:
                connection.request("GET", "/_ping")
                return connection.getresponse().read() == b"OK"
            except OSError:
                return False
