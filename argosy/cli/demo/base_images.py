"""Base images for the demos, unpacked from the packages in this machine's apt sources.

Nothing is installed and no maintainer script runs, so an image takes seconds.  BusyBox stands in for the
essential packages.
"""

from __future__ import annotations

import hashlib
import os
import subprocess
import tempfile
from collections.abc import Sequence
from fnmatch import fnmatch
from pathlib import Path

from .stage import DemoFailed

#: Dependencies that only maintainer scripts and tools for administrators use.
_UNUSED_PACKAGES = (
    "*perl* dpkg debconf ucf tar usrmerge init-system-helpers iproute2 procps psmisc openssl "
    "mariadb-client mariadb-client-compat"
).split()
_UNUSED_PATHS = ("./usr/share/doc", "./usr/share/man", "./usr/share/locale", "./usr/lib/*/gconv")
_MERGED = ("bin", "sbin", "lib", "lib64")


def cache_folder() -> Path:
    """Where the images are kept between runs."""
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "argosy", "base-images")


def archive_path(packages: list[str]) -> Path:
    """The place of an image in the cache."""
    recipe = (
        " ".join([*sorted({*packages, "busybox"}), *_UNUSED_PACKAGES, *_UNUSED_PATHS]).encode()
        + Path("/etc/os-release").read_bytes()
    )
    return cache_folder() / f"{hashlib.sha256(recipe).hexdigest()[:16]}.tar"


def archive(packages: list[str], apt_options: Sequence[str] = ()) -> Path:
    """The files of these packages and their dependencies, for ``docker import``."""
    target = archive_path(packages)
    if not target.exists():
        target.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=target.parent) as name:
            scratch = Path(name)
            _unpack(_download([*packages, "busybox"], scratch, apt_options), scratch / "root")
            _run("tar", "--create", "--file=image.tar", "--directory=root", ".", folder=scratch)
            (scratch / "image.tar").rename(target)
    return target


def _download(packages: list[str], folder: Path, apt_options: Sequence[str]) -> list[Path]:
    """Fetch what apt would install on a machine that has nothing."""
    (folder / "status").touch()
    settings = (f"Dir::State::status={folder}/status", f"Dir::Cache={folder}", "Dir::Cache::pkgcache=index")
    options = [f"-o{one}" for one in (*settings, "Debug::NoLocking=1", "APT::Sandbox::User=root")]
    apt = ("apt-get", "-qq", *apt_options, *options)
    try:
        listed = _run(*apt, "install", "--print-uris", "--no-install-recommends", *packages, folder=folder)
        names = [line.split()[1].partition("_")[0] for line in listed.splitlines() if line.startswith("'")]
        unused = {name for name in names if any(fnmatch(name, pattern) for pattern in _UNUSED_PACKAGES)} - {*packages}
        _run(*apt, "download", *(name for name in names if name not in unused), folder=folder)
    except DemoFailed as error:
        raise DemoFailed(f"{error}\nif apt's lists are missing or old, run: apt-get update") from None
    return sorted(folder.glob("*.deb"))


def _unpack(packages: list[Path], root: Path) -> None:
    for name in _MERGED:
        (root / "usr" / name).mkdir(parents=True)
        (root / name).symlink_to(f"usr/{name}")
    extract = ("tar", "--extract", "--keep-directory-symlink", *(f"--exclude={path}" for path in _UNUSED_PATHS))
    for package in packages:
        _run(
            "sh",
            "-c",
            'dpkg-deb --fsys-tarfile "$0" >../files.tar && "$@" <../files.tar',
            str(package),
            *extract,
            folder=root,
        )
    for applet in _run("chroot", ".", "/bin/busybox", "--list", folder=root).split():
        if not os.path.lexists(root / "usr/bin" / applet):
            (root / "usr/bin" / applet).symlink_to("busybox")
    (root / "tmp").mkdir(exist_ok=True)
    (root / "tmp").chmod(0o1777)
    root.chmod(0o755)
    (root / "etc/passwd").write_text("root:x:0:0::/root:/bin/sh\nwww-data:x:33:33::/:\nnobody:x:65534:65534::/:\n")
    (root / "etc/group").write_text("root:x:0:\nwww-data:x:33:\nnogroup:x:65534:\n")


def _run(*words: str, folder: Path) -> str:
    done = subprocess.run(
        words, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False, umask=0o022
    )
    if done.returncode:
        raise DemoFailed(f"no base image can be made: {words[0]}: {done.stderr.strip()}")
    return done.stdout
