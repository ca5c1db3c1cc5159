"""A machine booted by the real systemd, with a system bus and a journal, in namespaces of this one.

It has its own root directory, and read-only access to this machine's programs and to this tree.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from ..conformance.systemd import Systemd, missing

__all__ = ["ROOT", "Booted", "is_booted", "missing"]

ROOT = Path(__file__).parents[2]
_SCRIPT = r"""set -e
R=$1; OUT=$2; shift 2
mount -t tmpfs -o mode=755 tmpfs $R
mkdir -p $R/etc/systemd/system $R/proc $R/sys $R/dev $R/run $R/tmp $R/var/tmp $R/var/lib $R/var/log $R/var/cache $R/root
chmod 1777 $R/tmp $R/var/tmp
for tree in /usr "$@"; do
  mkdir -p $R$tree
  mount --bind $tree $R$tree
  mount -o remount,bind,ro $R$tree
done
mkdir -p $R$OUT
mount --bind $OUT $R$OUT
for link in bin sbin lib lib64; do if [ -L /$link ]; then ln -s $(readlink /$link) $R/$link; fi; done
ln -s /run $R/var/run
for name in passwd group nsswitch.conf ld.so.cache ssl alternatives dbus-1; do cp -r /etc/$name $R/etc/; done
echo 0123456789abcdef0123456789abcdef > $R/etc/machine-id
# of the distribution's own services only the bus and the journal
U=$R/etc/systemd/system
for file in /lib/systemd/system/*.wants/*; do ln -sf /dev/null $U/${file##*/}; done
for name in sysinit basic shutdown multi-user timers paths sockets slices local-fs swap; do
  rm -f $U/$name.target
  printf '[Unit]\nDescription=%s\n' $name > $U/$name.target
done
for name in dbus.socket dbus.service systemd-journald.service systemd-journald.socket systemd-journald-dev-log.socket; do
  rm -f $U/$name
done
printf '[Unit]\nDescription=default\nWants=systemd-journald.service dbus.service\n' > $U/default.target
mount -t proc proc $R/proc
mount -t tmpfs -o mode=755 tmpfs $R/dev
for name in null zero full random urandom tty; do touch $R/dev/$name; mount --bind /dev/$name $R/dev/$name; done
mkdir $R/dev/pts $R/dev/shm
mount -t devpts -o newinstance,ptmxmode=0666,mode=620,gid=5 devpts $R/dev/pts
mount -t tmpfs tmpfs $R/dev/shm
ln -s pts/ptmx $R/dev/ptmx
ln -s /proc/self/fd $R/dev/fd
mount -t tmpfs -o mode=755 tmpfs $R/sys
mkdir -p $R/sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs $R/sys/fs/cgroup
mkdir $R/sys/fs/cgroup/systemd
mount -t cgroup -o none,name=systemd cgroup $R/sys/fs/cgroup/systemd
mount -t tmpfs -o mode=755 tmpfs $R/run
cd $R; mkdir old; pivot_root . old; umount -l /old; rmdir /old
mount --make-rshared /  # as systemd does itself where it is in no container
exec env -i container=argosy PATH=/usr/bin:/usr/sbin /lib/systemd/systemd --system --unit=default.target \
  --log-target=null --show-status=no
"""

#: An environment variable that is set on such a machine.
_MARK = "ARGOSY_TEST_BOOTED"


def is_booted() -> bool:
    """Whether this process runs on such a machine."""
    return _MARK in os.environ


class Booted(Systemd):
    """A booted machine; ``out`` is a directory that it shares with this one."""

    script = _SCRIPT

    def arguments(self) -> tuple[str, ...]:
        """The directories that it reads: this tree, and Python."""
        return tuple(dict.fromkeys((str(ROOT), sys.base_prefix, sys.prefix)))

    def run(self, *command: str, timeout: float = 60) -> subprocess.CompletedProcess[str]:
        """Run a program there, in this tree.  Nobody would see that a test is skipped there, so it fails, as in CI."""
        variables = ("PATH=/usr/bin:/usr/sbin", "PYTHONDONTWRITEBYTECODE=1", "LANG=C.UTF-8", "CI=true", f"{_MARK}=1")
        return self.enter("env", "-i", "-C", str(ROOT), *variables, *command, timeout=timeout)
