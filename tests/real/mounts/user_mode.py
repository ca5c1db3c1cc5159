"""A machine in User-Mode Linux, whose kernel has Ceph's clients.

It reads this machine's files, writes only to its own disk at /mnt, and reaches only the network namespace of its Ceph.
"""

from __future__ import annotations

import os
import re
import shlex
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from ...waiting import wait_until
from ..standalone_ceph import ROOT

_ENDED = "the tests ended with status"
#: A test prints this to have the power cut.
CUT_POWER = "cut the power now"
#: Set in a guest: the folder of the Ceph outside it, or empty if it runs its own, which is far slower.
CEPH_VARIABLE = "ARGOSY_TEST_CEPH"
OUTSIDE, INSIDE = "10.79.0.1", "10.79.0.2"
#: Transfers hang if the guest gets packets that are not segmented yet.
MAKE_TAP = (
    f"ip tuntap add guest mode tap && ip address add {OUTSIDE}/24 dev guest"
    " && ip link set guest up gso_max_segs 1 gso_max_size 1420"
)
_INIT = """#!/bin/sh -e
export PATH=/usr/sbin:/usr/bin HOME=/mnt TMPDIR=/mnt LANG=C.UTF-8 PYTHONUNBUFFERED=1 PYTEST_DISABLE_PLUGIN_AUTOLOAD=1
mount -n -t proc proc /proc
mount -n -t sysfs sysfs /sys
mount -n -t tmpfs tmpfs /run
mkdir /dev/shm /run/lib
mount -t tmpfs tmpfs /dev/shm
mount /dev/ubda /mnt
ln -s /usr/lib/uml/modules /run/lib/modules
modprobe -d /run -a cbc ctr gcm ghash-generic hmac sha256 aes crc32c {modules}
ip link set lo up
{network}
cd {root}
set +e
{command}
echo "{ended} $?."
sleep 1000
"""


class UserModeMachine:
    """Its disk lasts from one boot to the next."""

    def __init__(self, folder: Path, memory_mib: int = 2048, modules: str = "rbd ceph") -> None:
        self._folder, self._memory_mib, self._modules = folder, memory_mib, modules
        self.disk = folder / "disk"
        lazily = ("-E", "lazy_itable_init=1,lazy_journal_init=1", "-N", "8192")
        subprocess.run(["mkfs.ext4", "-q", *lazily, self.disk, "8G"], check=True, capture_output=True)

    def pytest(self, *arguments: str, ceph: Path | None = None, seconds: float = 800) -> str:
        """Boot, run tests that must pass or ask for a power cut, and cut the power; returns the console's output."""
        options = (
            "-svv",
            "--tb=short",
            "--durations=0",
            "--assert=plain",
            "--color=no",
            "-pno:cacheprovider",
            "-ptimeout",
            f"--confcutdir={Path(__file__).parent}",
        )
        command = shlex.join(
            ["env", f"{CEPH_VARIABLE}={ceph or ''}", sys.executable, "-m", "pytest", *options, *arguments]
        )
        init, console = self._folder / "init", self._folder / "console"
        network = f"ip address add {INSIDE}/24 dev vec0; ip link set vec0 up" if ceph else ""
        init.write_text(
            _INIT.format(
                root=shlex.quote(str(ROOT)), command=command, network=network, ended=_ENDED, modules=self._modules
            )
        )
        init.chmod(0o755)
        hardware = (f"mem={self._memory_mib}M", f"ubd0={self.disk}", "con=null", "con0=null,fd:1")
        hardware += ("vec0:transport=tap,ifname=guest,vec=0,gro=1",) if ceph else ()
        system = ("root=/dev/root", "rootfstype=hostfs", "ro", f"init={init}", f"uml_dir={self._folder}", "quiet")
        # Each system call switches between two processes, which is far cheaper on one processor.
        pinned = ("taskset", "--cpu-list", str(max(os.sched_getaffinity(0))))
        with console.open("wb") as file, subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=file) as copier:
            streams = {"stdin": subprocess.DEVNULL, "stdout": copier.stdin, "stderr": copier.stdin}
            kernel = subprocess.Popen(
                [*pinned, "linux.uml", *hardware, *system], **streams, env={}, start_new_session=True
            )

            def has_ended() -> bool:
                output = console.read_text(errors="replace")
                return kernel.poll() is not None or CUT_POWER in output or "." in output.partition(_ENDED)[2]

            try:
                wait_until(f"the tests end; see {console}", has_ended, seconds, 0.1)
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(kernel.pid, signal.SIGKILL)
                kernel.wait()
        output = console.read_text(errors="replace")
        print(output)
        assert f"{_ENDED} 0." in output or (CUT_POWER in output and not re.search("FAILED|ERROR", output)), output[
            -8000:
        ]
        return output
