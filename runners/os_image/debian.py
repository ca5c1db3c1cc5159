"""The system of an image: Debian's packages and Argosy, as a squashfs that has its kernel in ``/boot``."""

from __future__ import annotations

import shlex
import sys
import uuid
from dataclasses import dataclass
from pathlib import Path

from fleet.cluster.user_data import RECOMMENDED_PACKAGES
from fleet.storage.packages import CLIENT_PACKAGES, SERVER_PACKAGES

from . import payload
from .tools import DISK_TOOLS, ImageError, run

#: The release of Debian that images contain, and its version of Python.
SUITE, PYTHON = "bookworm", (3, 11)
PACKAGES = (
    "linux-image-amd64 initramfs-tools zstd systemd-sysv systemd-boot-efi systemd-resolved systemd-timesyncd "
    "udev dbus procps python3 cloud-init cloud-guest-utils ca-certificates curl openssh-server sudo "
    "libnss-myhostname docker.io apparmor dmsetup"
).split() + sorted({*DISK_TOOLS.values(), *RECOMMENDED_PACKAGES, *SERVER_PACKAGES, *CLIENT_PACKAGES})
#: Documentation, and drivers that servers do not need.
LEFT_OUT = (
    *(f"/usr/share/{name}/*" for name in ("doc", "man", "locale", "info", "i18n")),
    *(f"/lib/modules/*/kernel/{name}/*" for name in ("sound", "net/bluetooth", "net/wireless", "net/mac80211")),
    *(
        f"/lib/modules/*/kernel/drivers/{name}/*"
        for name in ("gpu", "media", "net/wireless", "bluetooth", "staging", "iio", "comedi", "isdn")
    ),
)
#: The updater decides whether a boot was good; packages never change on a machine; there is no LVM to scrub;
#: Argosy starts Ceph itself.
MASKED = (
    "systemd-bless-boot.service ldconfig.service apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer "
    "e2scrub_reap.service e2scrub_all.timer ceph.target ceph-crash.service"
)
#: Files that describe the machine or the time of the build.
REMOVED = (
    "etc/apt/sources.list etc/hostname etc/ssh/ssh_host_* var/cache/ldconfig/* var/log/*.log var/lib/dbus/machine-id"
)
SERVICES = (
    "argosy.service",
    "argosy-trial@A.timer",
    "argosy-trial@B.timer",
    "argosy-verify.timer",
    "systemd-networkd.service",
    "systemd-resolved.service",
)
#: The boot loader, in the system's packages.
LOADER = "usr/lib/systemd/boot/efi/systemd-bootx64.efi"


@dataclass(frozen=True, slots=True)
class Additions:
    """What an operator adds to a system: Debian packages, and a directory that is copied to ``/``."""

    packages: tuple[str, ...] = ()
    files: Path | None = None


@dataclass(frozen=True, slots=True)
class BootFiles:
    """The files of a system that the firmware and the boot loader read."""

    loader: Path
    kernel: Path
    initrd: Path


def sources() -> list[str]:
    """The lines of ``sources.list`` by which apt gets Debian on this machine."""
    line = "deb $(REPO_URI) $(RELEASE) $(COMPONENT)"
    found = run("apt-get", "indextargets", "--format", line, "Created-By: Packages", "Origin: Debian")
    lines = sorted({line for line in found.splitlines() if line.split()[2].startswith(SUITE)})
    if not any(line.split()[2] == SUITE for line in lines):
        raise ImageError(
            f"apt on this machine has no packages of Debian {SUITE}: add them to /etc/apt and run apt-get update"
        )
    return lines


def build(folder: Path, additions: Additions, epoch: int) -> None:
    """Build the system as ``system.tar`` in ``folder``; ``epoch`` is the latest time of a file in it."""
    if sys.version_info[:2] != PYTHON:
        raise ImageError(
            f"Argosy runs with Python {sys.version_info.major}.{sys.version_info.minor} here, "
            f"but Debian {SUITE} has {PYTHON[0]}.{PYTHON[1]}: install Argosy with that version to build images"
        )
    added = folder / "argosy.tar"
    payload.write(added, epoch)
    steps = [
        f'chroot "$1" python3 -m venv --without-pip /{payload.HOME}',
        'chroot "$1" env PYTHONHASHSEED=0 python3 -m compileall -qf --invalidation-mode unchecked-hash '
        f"/{payload.HOME} /usr/lib/python3 /usr/lib/python{PYTHON[0]}.{PYTHON[1]}",
        f'chroot "$1" /{payload.HOME}/bin/python3 -c "import host.process"',  # fails if a package is missing
        f'chroot "$1" systemctl --quiet enable {" ".join(SERVICES)}',
        f'chroot "$1" systemctl --quiet mask {MASKED}',
        f'chroot "$1" dpkg-query --show > "$1/{payload.HOME}/packages"',
        f'cd "$1" && mkdir efi && touch etc/.updated && rm -rf {REMOVED}',
        'ln -sf ../run/systemd/resolve/stub-resolv.conf "$1/etc/resolv.conf"',
    ]
    if "haproxy" not in additions.packages:  # the ingress starts an HAProxy of its own
        steps.append('chroot "$1" systemctl --quiet mask haproxy.service')
    if additions.files is not None:
        payload.write_folder(folder / "files.tar", additions.files, epoch)
        steps.append(f"tar-in {shlex.quote(str(folder / 'files.tar'))} /")
    run(
        "mmdebstrap",
        "--variant=minbase",
        f"--include={','.join([*PACKAGES, *additions.packages])}",
        *(f"--dpkgopt=path-exclude={path}" for path in LEFT_OUT),
        f"--essential-hook=tar-in {shlex.quote(str(added))} /",  # before the kernel, whose package makes the initrd
        *(f"--customize-hook={step}" for step in steps),
        SUITE,
        str(folder / "system.tar"),
        "-",
        stdin="\n".join(sources()) + "\n",
        epoch=epoch,
    )


def squash(folder: Path, epoch: int) -> Path:
    """Make a squashfs of what :func:`build` has left in ``folder``."""
    system = folder / "system.squashfs"
    command = "mksquashfs - system.squashfs -tar -quiet -no-progress -root-mode 755 -comp zstd -Xcompression-level 6"
    with open(folder / "system.tar", "rb") as file:
        run(*command.split(), stdin=file, folder=folder, epoch=epoch)
    return system


def add_hash_tree(system: Path) -> None:
    """Append the hash tree for dm-verity to a squashfs.  It has no salt, so that it depends on the content alone."""
    options = ("--salt=-", f"--uuid={uuid.UUID(int=0)}", f"--hash-offset={system.stat().st_size}")
    run("veritysetup", "format", *options, system, system)


def boot_files(system: Path, folder: Path) -> BootFiles:
    """Extract the boot files of a system into ``folder``."""
    root, patterns = folder / "boot-files", (LOADER, "boot/vmlinuz-*", "boot/initrd.img-*")
    run("unsquashfs", "-quiet", "-no-progress", "-no-xattrs", "-dest", root, system, *patterns)
    found = []
    for pattern in patterns:
        paths = list(root.glob(pattern))
        if len(paths) != 1:
            raise ImageError(f"the system has {len(paths)} files /{pattern}; it needs exactly one")
        found += paths
    return BootFiles(*found)
