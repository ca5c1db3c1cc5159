"""Root file systems of Debian's releases, and a local repository for each.  They are made once, in ``.cache/stock``."""

from __future__ import annotations

import fcntl
import hashlib
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from argosy_core.rules.cluster.user_data import RECOMMENDED_PACKAGES

from ..booted import ROOT

CACHE = ROOT / ".cache" / "stock"
#: Where a machine finds its repository.
REPOSITORY = "/srv/repository"
#: The longest name in the cache that leaves room for a suffix.
_NAME_CHARS_MAX = 240
_KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"
#: What a hoster's image has besides apt.
_INSTALLED = "systemd-sysv dbus openssh-server sudo python3 ca-certificates iproute2 procps netbase curl".split()
ENGINE = {"bookworm": ("docker.io", "apparmor"), "trixie": ("docker.io", "apparmor", "docker-cli")}
ENGINE["forky"] = ENGINE["trixie"]
_ADD = f"""base=$1 root=$2 repository=$3; shift 3
cp -a "$base" "$root"
mount --bind "$repository" "$root{REPOSITORY}"
mount -t proc -o ro proc "$root/proc"
printf '#!/bin/sh\\nexit 101\\n' | install /dev/stdin "$root/usr/sbin/policy-rc.d"
export DEBIAN_FRONTEND=noninteractive LC_ALL=C TMPDIR=/tmp
chroot "$root" apt-get update
chroot "$root" apt-get install -y --no-install-recommends -o Dpkg::Options::=--force-unsafe-io "$@"
rm "$root/usr/sbin/policy-rc.d"
"""


def run(*words: str | Path, cwd: Path | None = None) -> str:
    """Run a program that must succeed; its output."""
    done = subprocess.run(words, cwd=cwd, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{words}: {done.stdout[-2000:]}{done.stderr[-2000:]}"
    return done.stdout


@contextmanager
def _locked(name: str) -> Iterator[Path]:
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield (CACHE / name).resolve()


def cached(name: str, make: Callable[[Path], object]) -> Path:
    """A file or folder that ``make`` creates on first use, in a temporary folder."""
    with _locked(name) as path:
        if not path.exists():
            with tempfile.TemporaryDirectory(dir=path.parent) as scratch:
                make(Path(scratch, name))
                Path(scratch, name).rename(path)
    return path


def source_of(suite: str) -> str:
    """A line of sources.list, for the mirror that apt uses here."""
    mirrors = run("apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian").split()
    assert mirrors, "apt knows no mirror of Debian; as root: apt-get update"
    return f"deb [signed-by={_KEYRING}] {mirrors[0]} {suite} main"


def tree(suite: str, *packages: str) -> Path:
    """A fresh installation with these further packages."""

    def bootstrap(root: Path) -> None:
        options: tuple[str, ...] = ("--variant=apt", f"--include={','.join(_INSTALLED)}", "--dpkgopt=force-unsafe-io")
        # mmdebstrap does not read this machine's settings, and its mirror may be a dated copy
        dated = run("apt-config", "dump", "Acquire::Check-Valid-Until").splitlines()
        options += tuple(f"--aptopt={line}" for line in dated)
        run("unshare", "--mount", "mmdebstrap", *options, suite, root, source_of(suite))
        (root / REPOSITORY[1:]).mkdir()
        (root / "etc/apt/sources.list").write_text(f"deb [trusted=yes] file:{REPOSITORY} ./\n")
        (root / "etc/resolv.conf").write_text("nameserver 127.0.0.1\n")
        (root / "etc/machine-id").write_text("")
        (root / "var/lib/dbus/machine-id").unlink(missing_ok=True)

    def add(root: Path) -> None:
        run("unshare", "--mount", "--net", "sh", "-ec", _ADD, "sh", base, root, repository(suite, *packages), *packages)

    base = cached(suite, bootstrap)
    name = "+".join((suite, *packages))
    if len(name) > _NAME_CHARS_MAX:
        name = f"{suite}+{hashlib.sha256(name.encode()).hexdigest()[:16]}"
    return cached(name, add) if packages else base


def repository(suite: str, *more: str) -> Path:
    """What `machine add --docker` installs and these further packages, with all that a fresh machine lacks for them."""
    wanted, status = (
        (*RECOMMENDED_PACKAGES, *ENGINE[suite], "unattended-upgrades", "needrestart", *more),
        tree(suite) / "var/lib/dpkg/status",
    )
    with _locked(f"{suite}-repository") as folder:
        asked = folder / "asked"
        known = asked.read_text().split() if asked.exists() else []
        if new := [name for name in wanted if name not in known]:
            _download(folder, suite, status, "install", *new)
            asked.write_text(" ".join([*known, *new]))
    return folder


def upgrade_repository(installed: Path, suite: str, *more: str) -> Path:
    """What a tree needs for its upgrade to a later suite, and for these further packages."""
    status = installed / "var/lib/dpkg/status"
    name = "+".join((f"{installed.name}-to-{suite}", *more))
    return cached(name, lambda folder: _download(folder, suite, status, "full-upgrade", *more))


def _download(folder: Path, suite: str, status: Path, *request: str) -> None:
    """Add to a repository what apt needs for a request, on a machine whose dpkg has this status file."""
    for name in ("partial", "lists/partial"):
        (folder / name).mkdir(parents=True, exist_ok=True)
    (folder / "sources.list").write_text(source_of(suite) + "\n")
    (folder / "apt.conf").write_text("#clear APT::Update::Post-Invoke;\n#clear APT::Update::Post-Invoke-Success;\n")
    settings = {
        "Dir::Etc::SourceList": folder / "sources.list",
        "Dir::Etc::SourceParts": "-",
        "Dir::State": folder,
        "Dir::State::status": status,
        "Dir::Cache::archives": folder,
        "Dir::Cache::pkgcache": folder / "lists.bin",
        "Dir::Cache::srcpkgcache": "",
        "Acquire::Languages": "none",
        "Debug::NoLocking": "1",
    }
    apt = ("apt-get", f"-c{folder}/apt.conf", *(f"-o{key}={value}" for key, value in settings.items()))
    run(*apt, "update", "--error-on=any")
    run(*apt, "--yes", "--download-only", "--no-install-recommends", *request)
    (folder / "Packages").write_text(run("dpkg-scanpackages", ".", cwd=folder))
