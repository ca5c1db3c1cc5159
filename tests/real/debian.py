"""A booted machine on which Debian packages can be installed.

It has Debian's programs and an address of its own, and nothing of this tree.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from ..wheels import build_wheel
from .booted import ROOT, Booted
from .namespaces import Network


def build_package(folder: Path) -> Path:
    """The package that ``make deb`` makes, without compiled modules."""
    build = [str(ROOT / "deploy/debian/build"), sys.executable, str(build_wheel(folder)), str(folder)]
    subprocess.run(build, check=True, cwd=ROOT, env={**os.environ, "XDG_CACHE_HOME": str(ROOT / ".cache")})
    (package,) = folder.glob("*.deb")
    return package


class DebianMachine(Booted):
    """``shared`` is a directory that it shares with this machine."""

    def __init__(self, folder: Path, shared: Path, network: Network, name: str) -> None:
        folder.mkdir()
        super().__init__(folder, shared)
        self.before = tuple(network.command(name))
        self.address = network.addresses[name]
        self._shared = shared

    def arguments(self) -> tuple[str, ...]:
        """The machine sees only Debian's programs."""
        return ()

    def start(self) -> None:
        """Boot, with directories that dpkg can write to."""
        super().start()
        copy = tempfile.mkdtemp(prefix="dpkg-", dir=self._shared)
        shutil.copytree("/var/lib/dpkg", copy, dirs_exist_ok=True)
        self.ok("mkdir", "-p", "/run/usr/upper", "/run/usr/work", "/var/lib/dpkg")
        self.ok("mount", "--bind", copy, "/var/lib/dpkg")
        layers = "lowerdir=/usr,upperdir=/run/usr/upper,workdir=/run/usr/work"
        self.ok("mount", "-t", "overlay", "-o", layers, "overlay", "/usr")

    def run(self, *command: str, timeout: float = 120) -> subprocess.CompletedProcess[str]:
        """Run a program there."""
        variables = ("HOME=/root", "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin", "LANG=C.UTF-8")
        return self.enter("env", "-i", "-C", "/", *variables, *command, timeout=timeout)

    def ok(self, *command: str) -> str:
        """Run a program that must succeed; its output."""
        done = self.run(*command)
        assert done.returncode == 0, f"{' '.join(command)}: {done.returncode}: {done.stderr}{done.stdout}"
        return done.stdout


def download(folder: Path, *packages: str) -> str:
    """Fetch Debian packages and their missing dependencies; returns the reason for a failure, if any."""
    (folder / "partial").mkdir(parents=True)
    options = ("--download-only", "--no-install-recommends", "-o", f"Dir::Cache::archives={folder}")
    done = subprocess.run(
        ["apt-get", "install", "-yqq", *options, *packages], capture_output=True, text=True, check=False
    )
    return done.stderr if done.returncode else ""
