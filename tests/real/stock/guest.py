"""A stock machine in QEMU, with Debian's own kernel and all controllers of cgroup v2."""

from __future__ import annotations

import shlex
import subprocess
from collections.abc import Callable
from pathlib import Path

from ...os.machine import processor
from ...waiting import PATIENCE_S, wait_until
from ..namespaces import Network
from .machine import VARIABLES, StockMachine
from .trees import REPOSITORY, run

GUEST_PACKAGES = ("linux-image-cloud-amd64", "initramfs-tools", "udev")
#: The machine's namespace becomes a switch between its link and the guest.
_PLUG_IN = """ip address flush dev eth0
ip tuntap add tap0 mode tap
ip link add switch up type bridge
ip link set eth0 master switch
ip link set tap0 master switch up
exec "$@"
"""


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
        self._on_workstation = on_workstation

    def prepare(self, public_key: str) -> None:
        """Also make its disk, with a copy of the repository."""
        super().prepare(public_key)
        root = self.disk / "root"
        for source, target in (
            (self.tree, root),
            (self.disk / "changes", root),
            (self._repository, root / REPOSITORY[1:]),
        ):
            run("cp", "-aT", source, target)
        (root / "etc/systemd/network/eth0.network").write_text(
            f"[Match]\nName=eth0\n[Network]\nAddress={self.address}/24\n"
        )
        run("systemctl", f"--root={root}", "enable", "systemd-networkd")
        run("mkfs.ext4", "-q", "-d", root, self.disk / "image", "12G")

    def power_on(self) -> None:
        (kernel,), (initrd,) = self.tree.glob("boot/vmlinuz-*"), self.tree.glob("boot/initrd.img-*")
        hardware = f"52:54:00:00:00:{int(self.address.rpartition('.')[2]):02x}"
        qemu = shlex.split(f"""
            setpriv --pdeathsig=KILL qemu-system-x86_64 {processor()} -m 2G -nodefaults -display none -serial stdio
            -kernel '{kernel}' -initrd '{initrd}'
            -append 'root=/dev/vda rw console=ttyS0 net.ifnames=0 mitigations=off norandmaps'
            -drive 'file={self.disk}/image,format=raw,if=virtio,cache=unsafe' -device virtio-rng-pci
            -nic tap,ifname=tap0,script=no,downscript=no,model=virtio-net-pci,mac={hardware}
        """)
        with self.disk.with_suffix(".console").open("ab") as log:
            command = self._network.command(self.name, "sh", "-ec", _PLUG_IN, "sh", *qemu)
            self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def await_boot(self) -> None:
        def has_booted() -> bool:
            assert self._process and self._process.poll() is None, self.disk.with_suffix(".console").read_text()
            return self.run("systemctl", "is-system-running", "--wait").stdout.strip() in ("running", "degraded")

        wait_until(f"{self.name} has booted", has_booted, 4 * PATIENCE_S, look_s=2)

    def power_off(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._network.remove(self.name)
            self._network.add(self.name)

    def command(self, *words: str) -> list[str]:
        return self._on_workstation("ssh", self.destination, shlex.join(("env", "-i", "-C", "/", *VARIABLES, *words)))
