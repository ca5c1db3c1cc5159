"""A current Docker engine, unpacked from Debian unstable; nothing is installed, and runc stays the machine's."""

from __future__ import annotations

import fcntl
import platform
import subprocess
import tempfile
from pathlib import Path

from ..booted import ROOT

_KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"


def search_path() -> str:
    """The directories of its programs."""
    root = unpacked("current-engine", "docker.io", "containerd")
    return f"{root}/usr/sbin:{root}/usr/bin"


def runs_on(suite: str) -> bool:
    """Whether this machine has that release of Debian."""
    return platform.freedesktop_os_release().get("VERSION_CODENAME") == suite


def unpacked(name: str, *packages: str, suite: str = "unstable", whole: bool = False) -> Path:
    """A directory with the files of packages from a suite of Debian, which are downloaded on first use.

    ``whole``: with everything that they depend on.
    """
    root = ROOT / ".cache" / name
    root.parent.mkdir(exist_ok=True)
    with root.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not root.exists():
            with tempfile.TemporaryDirectory(dir=root.parent) as temporary:
                folder = Path(temporary)
                for package in download(folder, suite, *packages, whole=whole):
                    _run("dpkg-deb", "--extract", str(package), str(folder / "root"))
                (folder / "root").rename(root)
    return root


def apt_options(folder: Path, suite: str) -> list[str]:
    """Fetch the lists of a suite from the mirror that apt uses here, and return the options that select them."""
    mirrors = _run("apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian").split()
    assert mirrors, "apt knows no mirror of Debian; as root: apt-get update"
    (folder / "lists" / "partial").mkdir(parents=True)
    (folder / "sources.list").write_text(f"deb [signed-by={_KEYRING}] {mirrors[0]} {suite} main\n")
    settings = {
        "Dir::Etc::SourceList": folder / "sources.list",
        "Dir::Etc::SourceParts": "-",
        "Dir::State::Lists": folder / "lists",
        "Dir::Cache": folder,
        "Acquire::Languages": "none",
    }
    options = [f"-o{key}={value}" for key, value in settings.items()]
    _run("apt-get", *options, "update", "--error-on=any")
    return options


def download(folder: Path, suite: str, *packages: str, whole: bool = False) -> list[Path]:
    options = apt_options(folder, suite)
    if whole:
        (folder / "status").touch()
        empty = (f"-oDir::State::status={folder}/status", "-oDebug::NoLocking=1")
        _run("apt-get", *options, *empty, "install", "--yes", "--download-only", "--no-install-recommends", *packages)
        return list(folder.glob("archives/*.deb"))
    _run("env", "-C", str(folder), "apt-get", *options, "download", *(f"{name}/{suite}" for name in packages))
    return list(folder.glob("*.deb"))


def _run(*words: str) -> str:
    done = subprocess.run(words, capture_output=True, text=True, check=False, timeout=600)
    assert done.returncode == 0, f"{' '.join(words)}: {done.stderr}"
    return done.stdout
