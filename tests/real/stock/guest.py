"""A stock machine in User-Mode Linux.  It needs no KVM, and has its own page cache, cgroup v2, WireGuard, RBD and CephFS."""

from __future__ import annotations

import hashlib
import os
import shlex
import signal
import subprocess
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from ...waiting import PATIENCE_S, wait_until
from ..namespaces import Network
from .guest_kernel import kernel
from .machine import VARIABLES, StockMachine
from .trees import REPOSITORY, cached, run

#: The least memory that the manual allows for a member of the storage.
MEMORY_MIB = 2048
#: The machine's namespace becomes a switch between its link and the guest, which cannot take unsegmented packets.
_PLUG_IN = """ip address flush dev eth0
ip tuntap add tap0 mode tap
ip link add switch up type bridge
ip link set eth0 master switch
ip link set tap0 master switch up gso_max_segs 1 gso_max_size 1420
exec "$@"
"""
#: As with ifupdown, the network ends during a shutdown.
_NETWORKING = """[Unit]
DefaultDependencies=no
Wants=network.target
Before=network.target network-online.target shutdown.target
Conflicts=shutdown.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip link set vec0 name eth0
ExecStart=ip link set eth0 up
ExecStart=ip address add {address}/24 dev eth0
ExecStop=ip address flush dev eth0
[Install]
WantedBy=multi-user.target
"""
#: These only slow the boot.
_MASKED = "apparmor systemd-udev-trigger ldconfig getty.target timers.target e2scrub_reap"
_CUSTOMIZE = f"""cd "$1"
mount -o loop,noinit_itable image root
cp -aT changes root
cp -a "$2/lib/modules" root/usr/lib
echo 'none {REPOSITORY} hostfs ro' > root/etc/fstab
systemctl --root=root enable networking
systemctl --root=root mask {_MASKED}
umount root
"""


def _image(tree: Path) -> Path:
    """Return a disk with a tree's files."""
    name = f"disk-{hashlib.sha256(tree.name.encode()).hexdigest()[:8]}"
    return cached(name, lambda path: run("mkfs.ext4", "-q", "-d", tree, path, "16G"))


class Guest(StockMachine):
    """Commands reach it by ssh; ``on_workstation`` makes a command of the workstation."""

    def __init__(
        self,
        on_workstation: Callable[..., list[str]],
        folder: Path,
        network: Network,
        name: str,
        tree: Path,
        repository: Path,
    ) -> None:
        super().__init__(folder, network, name, tree, repository)
        self.console = self.disk.with_suffix(".console")
        self._on_workstation = on_workstation
        self._boots = 0

    def prepare(self, public_key: str) -> None:
        """Also make its disk."""
        super().prepare(public_key)
        units = self.disk / "changes/etc/systemd/system"
        units.mkdir(parents=True)
        (units / "networking.service").write_text(_NETWORKING.format(address=self.address))
        run("cp", "--sparse=always", _image(self.tree), self.disk / "image")
        run("unshare", "--mount", "sh", "-ec", _CUSTOMIZE, "sh", self.disk, kernel())

    def power_on(self) -> None:
        self._boots += 1
        hardware = f"52:54:00:00:00:{int(self.address.rpartition('.')[2]):02x}"
        # Each system call switches between two processes, which is far cheaper on one processor.
        # It finds the end of its address space by its environment, which therefore must not be empty.
        linux = shlex.split(f"""
            setpriv --pdeathsig=KILL taskset --cpu-list {max(os.sched_getaffinity(0))}
            env -i TMPDIR=/dev/shm '{kernel()}/linux'
            seccomp=on mem={MEMORY_MIB}M ubd0=image root=/dev/ubda rw rootflags=noinit_itable uml_dir=. lsm=apparmor
            'hostfs={self._repository}' con=null con0=null,fd:1 net.ifnames=0 bdev_allow_write_mounted=1
            vec0:transport=tap,ifname=tap0,vec=0,gro=1,mac={hardware}
        """)
        # The console's driver needs a descriptor that can be polled.
        logged = ("bash", "-ec", f'exec > >(cat >> "$0") 2>&1\n{_PLUG_IN}', str(self.console))
        command = self._network.command(self.name, *logged, *linux)
        self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, cwd=self.disk, start_new_session=True)

    @property
    def pid(self) -> int:
        """Its kernel; 0 while it is off."""
        return self._process.pid if self._process and self._process.poll() is None else 0

    def await_boot(self) -> None:
        def has_booted() -> bool:
            assert self.pid, self.console.read_text(errors="replace")[-4000:]
            return self.run("systemctl", "is-system-running", "--wait").stdout.strip() in ("running", "degraded")

        wait_until(f"{self.name} has booted", has_booted, 4 * PATIENCE_S, look_s=2)

    def power_off(self) -> None:
        """Its page cache is lost, and no connection is closed."""
        if self._process is None:
            return
        with suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()
        self._process = None
        self._network.remove(self.name)
        self._network.add(self.name)

    def command(self, *words: str) -> list[str]:
        if not self.pid:
            return ["false"]
        # The commands of one boot share a connection, since a login is expensive there.
        shared = ("-oControlMaster=auto", f"-oControlPath=/run/ssh-{self.name}-{self._boots}", "-oControlPersist=300")
        remote = shlex.join(("env", "-i", "-C", "/", *VARIABLES, *words))
        return self._on_workstation("ssh", *shared, "-oServerAliveInterval=60", self.destination, remote)
