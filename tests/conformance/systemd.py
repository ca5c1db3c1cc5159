"""The real systemd as PID 1 of a namespace of its own, with only the units that tests give it."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import time
from pathlib import Path

from ..waiting import wait_until

PROGRAM = Path("/lib/systemd/systemd")
HIERARCHY = Path("/sys/fs/cgroup/systemd")
#: Units that others are ordered after by default, and that are not wanted here.
_EMPTY = (
    "default",
    "sysinit",
    "basic",
    "shutdown",
    "multi-user",
    "timers",
    "paths",
    "sockets",
    "slices",
    "local-fs",
    "swap",
)
_SCRIPT = r"""set -e
R=$1; OUT=$2; shift 2
mount -t tmpfs tmpfs $R
mkdir -p $R/usr $R/etc/systemd/system $R/proc $R/sys $R/dev $R/run $R/tmp $R/var/lib $R/root $R$OUT
mount --bind -o ro /usr $R/usr
for link in bin sbin lib lib64; do if [ -L /$link ]; then ln -s $(readlink /$link) $R/$link; fi; done
cp /etc/passwd /etc/group /etc/nsswitch.conf $R/etc/
echo 0123456789abcdef0123456789abcdef > $R/etc/machine-id
for name; do printf '[Unit]\nDescription=%s\n' $name > $R/etc/systemd/system/$name.target; done
mount --bind $OUT $R$OUT
mount -t proc proc $R/proc
mount --rbind /dev $R/dev
mount -t tmpfs tmpfs $R/sys
mkdir -p $R/sys/fs/cgroup
mount -t tmpfs tmpfs $R/sys/fs/cgroup
mkdir $R/sys/fs/cgroup/systemd
mount -t cgroup -o none,name=systemd cgroup $R/sys/fs/cgroup/systemd
mount -t tmpfs tmpfs $R/run
cd $R; mkdir old; pivot_root . old; umount -l /old
exec env -i container=argosy PATH=/usr/bin:/usr/sbin /lib/systemd/systemd --system --unit=default.target \
  --log-target=null --show-status=no
"""

#: Runs a command in its own cgroup (version 2), which systemd mounts for itself: several systemds in one cgroup would
#: take each other's processes.
_ALONE = r"""set -e
ROOT=$1; NAME=$2; shift 2
mount -t cgroup2 cgroup2 $ROOT
mkdir $ROOT/$NAME
echo $$ > $ROOT/$NAME/cgroup.procs
umount $ROOT
exec "$@"
"""
_REMOVE = r"""mount -t cgroup2 cgroup2 $1 && find $1/$2 -depth -type d -exec rmdir {} ';'"""


def missing() -> str:
    """Why it cannot run here; empty if it can."""
    if not PROGRAM.exists():
        return "apt-get install systemd"
    if os.geteuid() != 0:
        return "namespaces need root"
    if not (HIERARCHY.is_dir() and os.access(HIERARCHY / "cgroup.procs", os.W_OK)):
        return "there is no hierarchy of control groups named systemd that may be written"
    return ""


class Systemd:
    """A systemd instance; ``out`` is a directory that its services see under the same name."""

    #: makes the root directory, and becomes systemd
    script = _SCRIPT
    #: the command prefix of a program that creates the namespaces elsewhere
    before: tuple[str, ...] = ()

    def __init__(self, folder: Path, out: Path) -> None:
        self._folder = folder
        self._out = out
        self._group = HIERARCHY / f"argosy-trial-{os.getpid()}-{folder.name}"
        self._unified = folder / "unified"  # where its group is made
        self._outer: subprocess.Popen[bytes] | None = None
        self.pid = 0
        self._keepers: list[str] = []

    def arguments(self) -> tuple[str, ...]:
        """What follows the two directories in the arguments of the script."""
        return _EMPTY

    def start(self) -> None:
        """Start systemd and wait until it answers."""
        root = self._folder / "root"
        root.mkdir()
        self._group.mkdir()
        self._unified.mkdir()
        with (self._folder / "log").open("wb") as log:
            self._outer = subprocess.Popen(
                [
                    *self._with_groups(_ALONE),
                    *self.before,
                    "unshare",
                    "--pid",
                    "--fork",
                    "--mount",
                    "--ipc",
                    "--uts",
                    "--cgroup",
                    "--kill-child",
                    "--propagation",
                    "private",
                    "/bin/sh",
                    "-c",
                    self.script,
                    "sh",
                    str(root),
                    str(self._out),
                    *self.arguments(),
                ],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                preexec_fn=lambda: (self._group / "cgroup.procs").write_text("0") and None,  # noqa: PLW1509 - one thread
            )
        self.pid = wait_until("systemd began", self._find)
        wait_until("systemd answers", lambda: "argosy" not in self.ask("is-system-running") and self.ask("list-units"))

    def _with_groups(self, script: str) -> list[str]:
        """A command that runs a script where it can mount control groups unseen."""
        outside = ["unshare", "--mount", "--propagation", "private", "/bin/sh", "-c", script, "sh"]
        return [*outside, str(self._unified), self._group.name]

    def _find(self) -> int:
        assert self._outer is not None
        assert self._outer.poll() is None, (self._folder / "log").read_text()
        children = Path(f"/proc/{self._outer.pid}/task/{self._outer.pid}/children").read_text().split()
        found = [int(pid) for pid in children if Path(f"/proc/{pid}/comm").read_text().strip() == "systemd"]
        return found[0] if found else 0

    def enter(self, *command: str, timeout: float = 60) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            ["nsenter", "-t", str(self.pid), "-m", "-p", "-i", "-u", "-n", "-C", "--", *command],
            capture_output=True,
            text=True,
            timeout=timeout,
            check=False,
        )

    def ask(self, *words: str) -> str:
        """The output of systemctl."""
        return self.enter("systemctl", "--no-pager", *words).stdout

    def submit(self, name: str, text: str) -> None:
        """Install a unit file; :meth:`reload` loads it."""
        path = f"/etc/systemd/system/{name}"
        done = subprocess.run(
            ["nsenter", "-t", str(self.pid), "-m", "-p", "--", "/bin/sh", "-c", f"cat > '{path}'"],
            input=text,
            text=True,
            check=False,
        )
        assert done.returncode == 0
        # systemd unloads an inactive unit that nothing refers to, and forgets its result
        keeper = f"[Unit]\nAfter={name}\n"
        subprocess.run(
            [
                "nsenter",
                "-t",
                str(self.pid),
                "-m",
                "-p",
                "--",
                "/bin/sh",
                "-c",
                f"cat > '/etc/systemd/system/keeps-{name}.target'",
            ],
            input=keeper,
            text=True,
            check=False,
        )
        self._keepers.append(f"keeps-{name}.target")

    def reload(self) -> None:
        """Reload all unit files. This resets the start counters of running units."""
        self.enter("systemctl", "daemon-reload")
        self.enter("systemctl", "start", *self._keepers)

    def show(self, name: str) -> dict[str, str]:
        """A unit's properties."""
        text = self.ask("show", name, "-p", "ActiveState,SubState,Result,NRestarts,MainPID")
        return dict(line.split("=", 1) for line in text.splitlines())

    def end(self) -> None:
        """Stop systemd and remove its resources."""
        if self._outer is not None:
            if self.pid:
                os.kill(self.pid, signal.SIGKILL)
            self._outer.wait(20)
        deadline = time.monotonic() + 10
        while self._group.exists() and time.monotonic() < deadline:
            for folder in [*sorted(self._group.glob("**/"), reverse=True)]:
                with contextlib.suppress(OSError):
                    folder.rmdir()
            time.sleep(0.05)
        subprocess.run(self._with_groups(_REMOVE), check=False)
        shutil.rmtree(self._folder / "root", ignore_errors=True)
