"""Downloads the files that ``deploy/debian/sources.lock`` pins, and keeps them in the user's cache."""

from __future__ import annotations

import hashlib
import os
import tempfile
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from .deb import PackageError

#: Downloads at a time, seconds of silence that end one, and its largest size.
_PARALLEL, _SILENCE_S, _BYTES_MAX = 8, 60.0, 256 << 20


def cache_folder() -> Path:
    """Where downloads and assembled packages are kept."""
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "argosy")


@dataclass(frozen=True, slots=True)
class Source:
    """A pinned file."""

    sha256: str
    url: str

    @property
    def path(self) -> Path:
        """Its place in the cache."""
        return cache_folder() / "downloads" / self.url.rpartition("/")[2]

    def matches(self, content: bytes) -> bool:
        """Whether this is the pinned content."""
        return hashlib.sha256(content).hexdigest() == self.sha256


def pinned(lock: str, architecture: str) -> list[Source]:
    """The files that the text of a lock names for an architecture."""
    rows = (line.split() for line in lock.splitlines() if not line.startswith("#"))
    return [Source(digest, url) for wanted, digest, url in rows if wanted in (architecture, "all")]


def fetch(sources: Sequence[Source], report: Callable[[str], None]) -> None:
    """Download what the cache lacks, or has with another digest."""
    if missing := [one for one in sources if not (one.path.exists() and one.matches(one.path.read_bytes()))]:
        report(f"downloading Python and its libraries: {len(missing)} of {len(sources)} files")
        with ThreadPoolExecutor(_PARALLEL) as threads:
            list(threads.map(_download, missing))


def _download(source: Source) -> None:
    import requests  # unlike urllib, it has authorities on every workstation

    content = bytearray()
    try:
        with requests.get(source.url, timeout=_SILENCE_S, stream=True) as answer:
            answer.raise_for_status()
            for piece in answer.iter_content(1 << 20):
                content += piece
                if len(content) > _BYTES_MAX:
                    break
    except requests.RequestException as error:
        remedy = f"repeat the command, put that file into {source.path.parent}, or use --package FILE"
        raise PackageError(f"{source.url} cannot be downloaded: {error}; {remedy}") from None
    if not source.matches(bytes(content)):
        raise PackageError(f"{source.url} does not have the SHA-256 digest {source.sha256}; does a proxy change it?")
    keep(source.path, bytes(content))


def keep(path: Path, content: bytes) -> None:
    """Write a file of the cache; other commands see all of it or nothing."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=path.parent) as folder:
        Path(folder, "new").write_bytes(content)
        Path(folder, "new").replace(path)
