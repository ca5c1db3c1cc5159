"""Machines in QEMU, on a network of their own with a DHCP server.

An emulated machine has a slow clock.  In real time, the periodic work of an idle host would take most of its processor.
"""

from __future__ import annotations

import base64
import select
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import cache
from pathlib import Path

from argosy.cli.demo.lab.network import in_network

from ..real.namespaces import HUB, Network
from ..waiting import wait_until

#: Seconds that anything may take on emulated machines.  Staging a whole system can take over 15 minutes.
PATIENCE_S = 2700.0
#: Seconds within which a machine prints something if KVM works here.
FIRST_OUTPUT_S = 5.0
DISK_BYTES = 8 * 1024**3
SUBNET = "10.79.0"
#: The address of the operator, and of the servers for DHCP, TFTP and HTTP.
SERVER = f"{SUBNET}.254"
_FIRMWARE = "/usr/share/ovmf/OVMF.fd"
#: Emulated processes start faster without random addresses.
_SYSCTL = "io.systemd.credential:sysctl.extra=kernel.randomize_va_space=0"
#: An early Atom does not speculate, so the kernel omits its mitigations.  Emulated SSSE3 would slow SHA-256 down.
_EMULATED = "-accel tcg -cpu qemu64,vendor=GenuineIntel,family=6,model=28,stepping=10"
#: Real seconds for each second of an emulated machine.
SLOWDOWN = 4
_FAKETIME = "/usr/$LIB/faketime/libfaketimeMT.so.1"
_QUICK_KERNEL = "io.systemd.boot.kernel-cmdline-extra=cryptomgr.notests init_on_alloc=0"
_UNUSED_SERVICES = """
    apparmor blk-availability lvm2-monitor modprobe@drm modprobe@nvme_fabrics nfs-blkmap nvmf-autoconnect rbdmap
    rpc-statd-notify systemd-binfmt systemd-journal-catalog-update systemd-timesyncd
""".split()


class Rack:
    """A network namespace with a switch, the servers that machines boot from, and the operator's ssh key."""

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        self.folder = folder
        self.cleanup = cleanup
        self.key = folder / "ssh-key"
        self.opened_at = time.time()
        self.network = Network([])
        cleanup.callback(self.network.close)
        self.network.open()
        self.inside = tuple(self.network.command(HUB))
        (folder / "ns").mkdir()
        (folder / "ns" / "net").symlink_to(f"/run/netns/{self.network.space(HUB)}")
        self.run("ip", "address", "add", f"{SERVER}/24", "dev", "bridge")
        self.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(self.key))
        self.serve(
            *f"""dnsmasq --no-daemon --conf-file= --port=0 --leasefile-ro --dhcp-authoritative --dhcp-option=option:router
            --dhcp-range={SUBNET}.0,static --enable-tftp --tftp-root=/usr/lib/ipxe --dhcp-userclass=set:ipxe,iPXE
            --dhcp-boot=tag:!ipxe,ipxe.efi --dhcp-boot=tag:ipxe,http://{SERVER}/boot.ipxe""".split(),
            *(f"--dhcp-host={_mac(number)},{SUBNET}.{number}" for number in range(1, 6)),
        )

    @classmethod
    @contextmanager
    def opened(cls, folder: Path) -> Iterator[Rack]:
        with ExitStack() as cleanup:
            yield cls(folder, cleanup)

    def entered(self) -> AbstractContextManager[None]:
        """Make this thread's new sockets on this network."""
        return in_network(self.folder)

    def run(self, *words: str) -> str:
        """The output of a command on this network; raises ``OSError`` if it fails."""
        done = subprocess.run([*self.inside, *words], input="", capture_output=True, text=True, check=False)
        if done.returncode:
            raise OSError(f"{' '.join(words)}: {done.stderr}{done.stdout}")
        return done.stdout

    def serve(self, *words: str) -> None:
        """Start a server on this network."""
        with open(self.folder / "servers.log", "ab") as log:
            server = self.cleanup.enter_context(subprocess.Popen([*self.inside, *words], stdout=log, stderr=log))
        self.cleanup.callback(server.kill)


def _mac(number: int) -> str:
    return f"52:54:00:00:00:{number:02x}"


class Machine:
    """A machine whose disk is a copy of ``image``, or empty."""

    def __init__(self, rack: Rack, number: int, image: Path | None) -> None:
        self.name, self.address = f"m{number}", f"{SUBNET}.{number}"
        self.disk, self._console = rack.folder / f"{self.name}.img", rack.folder / f"{self.name}.console"
        self.boots = 0
        #: Whether its clock counts instructions.  No load then causes a timeout, but it keeps pace with no other machine.
        self.counts_instructions = False
        self._rack, self._mac = rack, _mac(number)
        self._seed: list[str] = []
        self._firmware_strings = [_SYSCTL]
        self._power_is_cut = threading.Event()
        self._thread: threading.Thread | None = None
        if image is not None:
            rack.run("cp", "--sparse=always", str(image), str(self.disk))
        rack.run("truncate", f"--size={DISK_BYTES}", str(self.disk))
        rack.run("ip", "tuntap", "add", self.name, "mode", "tap")
        rack.run("ip", "link", "set", self.name, "master", "bridge", "up")
        self._console.touch()
        rack.cleanup.callback(self.disk.unlink)
        rack.cleanup.callback(self.cut_power)

    def give(self, user_data: str) -> None:
        """Attach a volume with user-data, as a cloud does."""
        folder, volume = self._rack.folder / f"{self.name}-seed", self._rack.folder / f"{self.name}.seed"
        folder.mkdir()
        (folder / "user-data").write_text(user_data)
        (folder / "meta-data").write_text(f"instance-id: {self.name}\nlocal-hostname: {self.name}\n")
        self._rack.run("mkfs.vfat", "-C", "-n", "CIDATA", str(volume), "1024")
        self._rack.run("mcopy", "-i", str(volume), *map(str, folder.iterdir()), "::/")
        self._seed = ["-drive", f"file={volume},format=raw,if=virtio"]

    def shorten_boots(self) -> None:
        """Let Debian 13 skip the services that no test uses, and the kernel's self-tests."""
        never = base64.b64encode(b"[Unit]\nConditionPathExists=!/\n").decode()
        self._firmware_strings.append(_QUICK_KERNEL)
        for service in _UNUSED_SERVICES:
            self._firmware_strings.append(f"io.systemd.credential.binary:systemd.unit-dropin.{service}.service={never}")

    def start(self, *devices: str) -> None:
        """Power on. The machine boots from its disk if it can, else from ``devices`` (index 2), else from the network."""
        words = f"""
            qemu-system-x86_64 -machine q35 {processor()} -m 2048 -bios {_FIRMWARE}
            -nodefaults -no-reboot -display none -serial stdio -device virtio-rng-pci
            -drive id=disk,file={self.disk},format=raw,if=none,cache=unsafe
            -device virtio-blk-pci,drive=disk,bootindex=1
            -netdev tap,id=net,ifname={self.name},script=no,downscript=no
            -device virtio-net-pci,netdev=net,mac={self._mac},romfile=,bootindex=3
        """.split()
        for text in self._firmware_strings:
            words += ["-smbios", f"type=11,value={text}"]
        self._power_is_cut.clear()
        self._thread = threading.Thread(target=self._run, args=([*words, *self._seed, *devices],))
        self._thread.start()

    def _run(self, words: list[str]) -> None:
        """A new QEMU for each boot is quicker than a reset."""
        with open(self._console, "ab") as console:
            while not self._power_is_cut.is_set():
                self.boots += 1
                command = [*self._rack.inside, *self._slowed(words)]
                with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=console, stderr=console) as self._process:
                    while self._process.poll() is None:
                        if self._power_is_cut.wait(0.5):
                            self._process.kill()
                            for leftover in Path("/dev/shm").glob(f"*faketime_*_{self._process.pid}"):
                                leftover.unlink()
                            return
                assert self._process.returncode == 0, self.output()[-1000:]

    def _slowed(self, words: list[str]) -> list[str]:
        if processor() != _EMULATED:
            return words
        if self.counts_instructions:
            return [*words, "-icount", "shift=1"]
        lag_s = (time.time() - self._rack.opened_at) * (1 - 1 / SLOWDOWN)
        return ["env", f"LD_PRELOAD={_FAKETIME}", f"FAKETIME=-{lag_s:.0f} x{1 / SLOWDOWN}", *words]

    def cut_power(self) -> None:
        self._power_is_cut.set()
        if self._thread is not None:
            self._thread.join()

    def shut_down(self) -> None:
        """Let the system stop in order, and leave the machine off."""
        self.ssh("sudo systemd-run --on-active=1 --timer-property=AccuracySec=1 systemctl halt")
        self.expect("reboot: System halted")
        self.cut_power()

    def output(self) -> str:
        """Everything on its serial console."""
        return self._console.read_text(errors="replace")

    def expect(self, text: str, times: int = 1) -> None:
        wait_until(f"{self.name} prints {text!r}", lambda: self.output().count(text) >= times, PATIENCE_S, look_s=1.0)

    def type(self, line: str) -> None:
        """Type on its serial console."""
        assert self._process.stdin is not None
        self._process.stdin.write(line.encode() + b"\n")
        self._process.stdin.flush()

    def ssh(self, command: str, key: Path | None = None) -> str:
        """Run a shell command, by default with the rack's key.  The machine's host key must never change."""
        options = f"-oBatchMode=yes -oConnectTimeout=120 -oKexAlgorithms=curve25519-sha256 -oStrictHostKeyChecking=accept-new -oUserKnownHostsFile={self._rack.folder}/known"
        return self._rack.run(
            "ssh", "-Fnone", *options.split(), f"-i{key or self._rack.key}", f"debian@{self.address}", command
        )


@cache
def processor() -> str:
    """KVM if it works: the device may exist, and the firmware stop at its first instructions."""
    kvm = "-accel kvm -cpu host"
    words = f"qemu-system-x86_64 -machine q35 {kvm} -m 256 -bios {_FIRMWARE} -nodefaults -display none -serial stdio"
    with subprocess.Popen(
        words.split(), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
    ) as process:
        assert process.stdout is not None
        works = select.select([process.stdout], [], [], FIRST_OUTPUT_S)[0] and process.stdout.read(1)
        process.kill()
    return kvm if works else _EMULATED
