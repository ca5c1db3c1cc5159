"""The system of an image: Debian's packages and Argosy, as a squashfs that has its kernel in ``/boot``."""

from __future__ import annotations

import shlex
import sys
import uuid
from dataclasses import dataclass
from pathlib import Path

from argosy_core.rules.cluster.user_data import RECOMMENDED_PACKAGES
from argosy_core.rules.storage.packages import CLIENT_PACKAGES, SERVER_PACKAGES

from . import accounts, mirrors, payload, persistence
from .tools import DISK_TOOLS, ImageError, run

#: The oldest release of Debian that an image can be.
SUITE = mirrors.SUITES[12]
PACKAGES = (
    "linux-image-amd64 initramfs-tools zstd systemd-sysv systemd-boot-efi systemd-resolved systemd-timesyncd "
    "udev dbus procps python3 cloud-init cloud-guest-utils ca-certificates curl openssh-server sudo "
    "libnss-myhostname docker.io apparmor dmsetup login tzdata lego rclone nfs-common cifs-utils"
).split() + sorted({*DISK_TOOLS.values(), *RECOMMENDED_PACKAGES, *SERVER_PACKAGES, *CLIENT_PACKAGES})
#: What a release has split off from those packages.
_SPLIT_OFF = {12: (), 13: ("docker-cli", "linux-sysctl-defaults", "tzdata-legacy")}
#: Documentation, and drivers that servers do not need.  Those are in /lib on Debian 12, and in /usr/lib on 13.
LEFT_OUT = (
    *(f"/usr/share/{name}/*" for name in ("doc", "man", "locale", "info", "i18n")),
    *(f"*/lib/modules/*/kernel/{name}/*" for name in ("sound", "net/bluetooth", "net/wireless", "net/mac80211")),
    *(
        f"*/lib/modules/*/kernel/drivers/{name}/*"
        for name in ("gpu", "media", "net/wireless", "bluetooth", "staging", "iio", "comedi", "isdn")
    ),
)
#: The updater decides whether a boot was good; packages never change on a machine; there is no LVM to scrub;
#: Argosy starts Ceph itself; nobody is at the console to answer questions; NFS needs no block devices.
MASKED = (
    "systemd-bless-boot.service ldconfig.service apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer "
    "e2scrub_reap.service e2scrub_all.timer ceph.target ceph-crash.service systemd-firstboot.service nfs-blkmap.service"
)
#: These would listen on every address.  A mount of NFS version 3 starts them.
_DISABLED = "rpcbind.service rpcbind.socket"
#: Files that describe the machine or the time of the build.
REMOVED = (
    "etc/apt/sources.list etc/hostname etc/ssh/ssh_host_* etc/nvme/host* "
    "var/cache/ldconfig/* var/log/*.log var/lib/dbus/machine-id"
)
SERVICES = (
    "argosy.service",
    "argosy-trial@A.timer",
    "argosy-trial@B.timer",
    "argosy-verify.timer",
    "systemd-networkd.service",
    "systemd-resolved.service",
    *(f"{folder}.mount" for folder in persistence.FOLDERS),
)
#: The boot loader, in the system's packages.
LOADER = "usr/lib/systemd/boot/efi/systemd-bootx64.efi"
#: The date of the system's newest Debian package, in seconds since 1970.
PACKAGES_DATE = f"{payload.HOME}/packages-date"


@dataclass(frozen=True, slots=True)
class Additions:
    """What an operator adds to a system: Debian packages, and a directory that is copied to ``/``."""

    packages: tuple[str, ...] = ()
    files: Path | None = None
    release: int | None = None  # of Debian, to which they are added; None for the default


@dataclass(frozen=True, slots=True)
class BootFiles:
    """The files of a system that the firmware and the boot loader read."""

    loader: Path
    kernel: Path
    initrd: Path


def sources(release: int = 12) -> list[str]:
    """The lines of ``sources.list`` by which this machine gets a release of Debian."""
    return [f"deb {' '.join(source)}" for source in mirrors.of_release(release, mirrors.offered())]


def release_of(additions: Additions) -> int:
    """The release of Debian that a new system gets."""
    return additions.release or mirrors.default_release(mirrors.offered())


def build(folder: Path, additions: Additions, epoch: int) -> None:
    """Build the system as ``system.tar`` in ``folder``; ``epoch`` is the latest time of a file in it."""
    release = release_of(additions)
    package = folder / "argosy.deb"
    run(sys.executable, "-P", "-m", "argosy.cli.provision.image_package", package)
    tree = folder / "tree.tar"
    payload.write(tree, epoch)
    first_steps = [f"tar-in {shlex.quote(str(tree))} /", *accounts.steps(release)]  # The initrd needs the tree.
    steps = [*_installation(package), *_configuration(additions)]
    if additions.files is not None:
        payload.write_folder(folder / "files.tar", additions.files, epoch)
        steps.append(f"tar-in {shlex.quote(str(folder / 'files.tar'))} /")
    steps.append(f'chroot "$1" /{payload.HOME}/bin/python3 -IB -m {persistence.__name__} record')
    run(
        "mmdebstrap",
        "--variant=minbase",
        f"--include={','.join([*PACKAGES, *_SPLIT_OFF[release], *additions.packages])}",
        *(f"--dpkgopt=path-exclude={path}" for path in LEFT_OUT),
        *(f"--essential-hook={step}" for step in first_steps),
        *(f"--customize-hook={step}" for step in steps),
        mirrors.SUITES[release],
        str(folder / "system.tar"),
        "-",
        stdin="\n".join(sources(release)) + "\n",
        epoch=epoch,
    )


def _installation(package: Path) -> list[str]:
    """The steps that install Argosy, and move it out of ``/opt``, which is not in the slot once the system runs."""
    return [
        f"upload {shlex.quote(str(package))} /tmp/argosy.deb",
        'chroot "$1" dpkg-divert --quiet --no-rename /usr/bin/argosy',  # The tree has its own.
        'chroot "$1" env PYTHONHASHSEED=0 dpkg --force-unsafe-io --install /tmp/argosy.deb',
        'cd "$1" && rm tmp/argosy.deb usr/bin/argosy.distrib etc/argosy/host.toml',
        f'cd "$1" && mv -T opt/argosy {payload.HOME} && ln -s ../{payload.HOME} opt/argosy',
        # This fails if a library is missing.
        f'chroot "$1" /{payload.HOME}/bin/python3 -IBc "import argosy.host.process"',
    ]


def _configuration(additions: Additions) -> list[str]:
    """The steps that turn an installation of Debian into a system that is the same on every machine."""
    steps = [
        """chroot "$1" sh -c 'PYTHONHASHSEED=0 python3 -m compileall -qf --invalidation-mode unchecked-hash """
        "/usr/lib/python3*'",
        f'chroot "$1" systemctl --quiet enable {" ".join(SERVICES)}',
        f'chroot "$1" systemctl --quiet disable {_DISABLED}',
        f'chroot "$1" systemctl --quiet mask {MASKED}',
        f'chroot "$1" dpkg-query --show > "$1/{payload.HOME}/packages"',
        f'cd "$1" && mkdir efi && touch etc/.updated && rm -rf {REMOVED}',
        'ln -sf ../run/systemd/resolve/stub-resolv.conf "$1/etc/resolv.conf"',
        'rm -f "$1/usr/lib/systemd/system-generators/systemd-ssh-generator"',  # It would open more sockets for sshd.
        # The control files keep the date of their package.  That of the mirror would change the image every day.
        'cd "$1" && grep -lE " usr/share/doc/.*/changelog.Debian.gz$" var/lib/dpkg/info/*.md5sums '
        f"| xargs stat --format=%Y | sort -n | tail -n 1 > {PACKAGES_DATE}",
    ]
    if "haproxy" not in additions.packages:  # the ingress starts an HAProxy of its own
        steps.append('chroot "$1" systemctl --quiet mask haproxy.service')
    return steps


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
    root = folder / "boot-files"
    patterns = (LOADER, "boot/vmlinuz-*", "boot/initrd.img-*")
    run("unsquashfs", "-quiet", "-no-progress", "-no-xattrs", "-dest", root, system, *patterns)
    found = []
    for pattern in patterns:
        paths = list(root.glob(pattern))
        if len(paths) != 1:
            raise ImageError(f"the system has {len(paths)} files /{pattern}; it needs exactly one")
        found += paths
    return BootFiles(*found)
