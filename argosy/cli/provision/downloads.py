"""Downloads the files that ``deploy/debian/sources.lock`` pins, and keeps them in the user's cache.

pip fetches the wheels and rattler the conda packages, each with the user's settings for mirrors and proxies.
"""

from __future__ import annotations

import asyncio
import hashlib
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from importlib.util import find_spec
from pathlib import Path
lazy from http.client import HTTPException
lazy from urllib.request import urlopen

lazy from rattler import Channel, Client, Config
lazy from rattler.package_streaming import download_bytes

from .deb import PackageError
from .runtime import PYTHON

#: Seconds for the download of a package.
_DOWNLOAD_S = 900
#: Seconds for which Debian's servers may send nothing.
_SILENCE_S = 60
#: Debian's mirror, and the archive that keeps what a point release removes from it.
_DEBIAN = ("https://deb.debian.org/debian", "https://snapshot.debian.org/archive/debian/{time}")


def cache_folder() -> Path:
    """Where downloads and assembled packages are kept."""
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "argosy")


@dataclass(frozen=True, slots=True)
class Source:
    """A pinned file."""

    sha256: str
    name: str  # a wheel's file, CHANNEL/PLATFORM/FILE of a conda package, or debian/TIME/PATH of a Debian package

    @property
    def path(self) -> Path:
        """Its place in the cache."""
        return cache_folder() / "downloads" / self.name.rpartition("/")[2]

    def matches(self, content: bytes) -> bool:
        """Whether this is the pinned content."""
        return hashlib.sha256(content).hexdigest() == self.sha256


def pinned(lock: str, architecture: str) -> list[Source]:
    """The files that the text of a lock names for an architecture."""
    rows = (line.split() for line in lock.splitlines() if not line.startswith("#"))
    return [Source(digest, name) for wanted, digest, name in rows if wanted in (architecture, "all")]


def fetch(sources: Sequence[Source], report: Callable[[str], None]) -> None:
    """Download what the cache lacks, or has with another digest."""
    missing = [one for one in sources if not (one.path.exists() and one.matches(one.path.read_bytes()))]
    if not missing:
        return
    if not (find_spec("pip") and find_spec("rattler")):
        raise PackageError(
            "an Argosy from a Debian package or a system image cannot download Python and its libraries; use "
            "--package FILE, or install Argosy with pipx or uv"
        )
    report(f"downloading Python and its libraries: {len(missing)} of {len(sources)} files")
    if wheels := [one for one in missing if one.path.suffix == ".whl"]:
        _fetch_wheels(wheels)
    for source in missing:
        if source.path.suffix == ".deb":
            _fetch_debian(source)
        elif source not in wheels:
            _fetch_conda(source)


def _fetch_wheels(wheels: Sequence[Source]) -> None:
    platforms = {tag for one in wheels for tag in one.path.stem.rpartition("-")[2].split(".")}
    pins = "".join(f"{'=='.join(one.name.split('-')[:2])} --hash=sha256:{one.sha256}\n" for one in wheels)
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "pins").write_text(pins)
        command = [sys.executable, "-Pm", "pip", "download", "--quiet", "--no-input", "--disable-pip-version-check"]
        command += ["--no-deps", "--require-hashes", f"--requirement={folder}/pins", f"--dest={folder}"]
        command += ["--only-binary=:all:", "--implementation=cp", f"--python-version={PYTHON}"]
        command += [f"--platform={tag}" for tag in sorted(platforms)]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode:
            raise _failure("the libraries", done.stderr.strip()[-1000:])
        for wheel in wheels:
            _accept(wheel, Path(folder, wheel.name).read_bytes())


def _fetch_conda(source: Source) -> None:
    channel, _, file = source.name.partition("/")
    try:
        client = Client.from_config(Config.load_from_default_locations("rattler"), timeout=_DOWNLOAD_S)
        content = asyncio.run(download_bytes(client, Channel(channel).base_url + file))
    except Exception as error:  # rattler's errors have no common base
        raise _failure(source.name, str(error)) from None
    _accept(source, content)


def _fetch_debian(source: Source) -> None:
    _, time, path = source.name.split("/", 2)
    reasons = []
    for archive in _DEBIAN:
        url = f"{archive.format(time=time)}/{path}"
        try:
            with urlopen(url, timeout=_SILENCE_S) as answer:  # noqa: S310 - the schemes are fixed
                content = answer.read()
        except (OSError, HTTPException) as error:
            reasons.append(f"{url}: {error}")
        else:
            _accept(source, content)
            return
    raise _failure(source.path.name, "; ".join(reasons))


def _failure(what: str, why: str) -> PackageError:
    return PackageError(f"{what} cannot be downloaded: {why}; repeat the command, or use --package FILE")


def _accept(source: Source, content: bytes) -> None:
    if not source.matches(content):
        raise PackageError(f"{source.name} does not have the SHA-256 digest {source.sha256}; does a proxy change it?")
    keep(source.path, content)


def keep(path: Path, content: bytes) -> None:
    """Write a file of the cache; other commands see all of it or nothing."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=path.parent) as folder:
        Path(folder, "new").write_bytes(content)
        Path(folder, "new").replace(path)
