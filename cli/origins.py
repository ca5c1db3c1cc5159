"""Describes where unit files come from, so that a host can tell applications with folders of the same name apart."""

from __future__ import annotations

import hashlib
import os
import re
import socket
import subprocess
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import unquote

from fleet.pruning import LOCAL, PATH, PLACE_CHARS_MAX, REMOTE
from fleet.records import Origin

#: Seconds for one call of git, which only reads local files.
GIT_S = 10.0
#: Clones of local clones that are followed to the original.
CLONES_MAX = 8
#: The forms of a URL in git-clone(1): ``SCHEME://[USER@]HOST[:PORT]/PATH`` and ``[USER@]HOST:PATH``.
_URL = re.compile(r"[\w+.-]+://(?:[^/]*@)?(?P<host>[^/]+?)(?::\d+)?(?P<path>/[^?#]*)(?:[?#].*)?")
_SCP = re.compile(r"(?:[^/]*@)?(?P<host>[^/:]+):(?!//)(?P<path>.+)")


def origin_of(paths: Sequence[Path], named: bool) -> Origin:
    """The origin of the folders and files of one command line; ``named``: it has ``--set``."""
    found = sorted({_locate(path.resolve()) for path in paths})
    kinds = {kind for _, kind in found}
    place = ", ".join(place for place, _ in found).encode(errors="backslashreplace").decode()
    if len(place) > PLACE_CHARS_MAX:
        place = f"{place[: PLACE_CHARS_MAX - 20]}... {hashlib.sha256(place.encode()).hexdigest()[:16]}"
    return Origin(place, next(kind for kind in (PATH, LOCAL, REMOTE) if kind in kinds), named)


def repository_name(url: str) -> str:
    """``HOST/PATH`` of a git URL: the same over SSH and HTTPS, and without credentials.  Empty for a local path."""
    match = _URL.fullmatch(url) or _SCP.fullmatch(url)
    if match is None or url.startswith("file://"):
        return ""
    return f"{match['host'].lower()}/{match['path'].strip('/').removesuffix('.git')}"


def _locate(path: Path) -> tuple[str, str]:
    """The place of a folder or file, and its kind."""
    top = _git(path, "rev-parse", "--show-toplevel") if path.is_dir() else ""
    if not top or not path.is_relative_to(top):
        return f"{socket.gethostname()}:{path}", PATH
    repository, kind = _identify(Path(top))
    if not repository:
        return f"{socket.gethostname()}:{path}", PATH
    # a folder that git does not track may hold one application after another
    return f"{path.relative_to(top)} in {repository}", kind if _git(path, "ls-files") else PATH


def _identify(repository: Path) -> tuple[str, str]:
    """What all clones of a repository have in common, and its kind; empty if it has neither URL nor commits."""
    for _ in range(CLONES_MAX):
        url = _remote_url(repository)
        if name := repository_name(url):
            return name, REMOTE
        original = (repository / unquote(url.removeprefix("file://"))).resolve()
        if not url or not os.path.isdir(original):
            break
        repository = original.parent if original.name == ".git" else original
    # a path may hold one repository after another, as the workspace of a CI runner does
    first_commit = _git(repository, "rev-list", "--max-parents=0", "--first-parent", "HEAD")
    if not first_commit:
        return "", PATH
    return f"{socket.gethostname()}:{repository} (first commit {first_commit[:12]})", LOCAL


def _remote_url(repository: Path) -> str:
    """The URL of the remote ``origin``, or of the only remote."""
    remotes = _git(repository, "remote").split()
    return _git(repository, "remote", "get-url", "--", remotes[0] if len(remotes) == 1 else "origin")


def _git(folder: Path, *words: str) -> str:
    """What git prints; empty if it fails or is not installed."""
    # hooks run with variables that point git at their own repository, whatever the folder
    variables = {name: value for name, value in os.environ.items() if name not in ("GIT_DIR", "GIT_WORK_TREE")}
    try:
        done = subprocess.run(
            ["git", "-C", folder, *words], capture_output=True, check=True, timeout=GIT_S, env=variables
        )
    except (OSError, subprocess.SubprocessError):
        return ""
    return os.fsdecode(done.stdout).rstrip("\n")
