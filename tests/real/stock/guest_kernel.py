"""User-Mode Linux and its modules, built once from the kernel source in Debian 13's backports.

Debian's own build lacks WireGuard and the IP families of nftables.  Debian 13's regular source is too old: only since
Linux 6.16 can system calls be intercepted with seccomp, which is far cheaper than ptrace.
"""

from __future__ import annotations

import hashlib
import os
from pathlib import Path

from ..network.current_engine import download
from .trees import cached, run

BUILD_PACKAGES = ("gcc", "libc6-dev", "make", "flex", "bison", "bc", "kmod", "xz-utils")
_SUITE = "trixie-backports"


def kernel() -> Path:
    """Return a folder with the program ``linux``, and its modules in ``lib/modules``."""
    digest = hashlib.sha256(" ".join(_options()).encode()).hexdigest()[:8]
    return cached(f"linux-{digest}", lambda folder: _build(_unpack_source(folder.parent), folder))


def _options() -> list[str]:
    lines = Path(__file__).with_suffix(".config").read_text().splitlines()
    words = (word for line in lines if not line.startswith("#") for word in line.split())
    return [f"CONFIG_{word}" if "=" in word else f"CONFIG_{word}=y" for word in words]


def _unpack_source(scratch: Path) -> Path:
    (metapackage,) = download(scratch / "metapackage", _SUITE, "linux-source")
    name = run("dpkg-deb", "--field", metapackage, "Depends").split()[0]
    (package,) = download(scratch / "package", _SUITE, name)
    run("dpkg-deb", "--extract", package, scratch)
    run("tar", "-xf", f"usr/src/{name}.tar.xz", "--exclude=drivers/gpu/*.[ch]", cwd=scratch)
    return scratch / name


def _build(source: Path, folder: Path) -> None:
    # The options and variables of an outer make are not meant for this one.
    make = ("env", "-i", "PATH=/usr/sbin:/usr/bin", "make", "--silent", f"--jobs={os.cpu_count()}", "ARCH=um")
    (source / "wanted").write_text("".join(f"{option}\n" for option in _options()))
    run(*make, "KCONFIG_ALLCONFIG=wanted", "allnoconfig", cwd=source)
    dropped = set(_options()) - set((source / ".config").read_text().splitlines())
    assert not dropped, f"{source.name} does not accept {sorted(dropped)}; update guest_kernel.config"
    run(*make, cwd=source)
    run(*make, f"INSTALL_MOD_PATH={folder}", "modules_install", cwd=source)
    run("cp", source / "linux", folder)
