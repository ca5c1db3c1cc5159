"""Describes where unit files come from, so that a host can tell applications with folders of the same name apart."""

from __future__ import annotations

import os
import re
import socket
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple
from urllib.parse import unquote

from argosy_core.rules.apps.records import SUBJECT_CHARS_MAX, Checkout, Commit
from argosy_core.rules.deploy.pruning import FOLDERS_MAX, LOCAL, PATH, PLACE_CHARS_MAX, REMOTE, digest
from argosy_core.rules.records import Origin

#: Seconds for one call of git, which only reads local files.
GIT_S = 10.0
#: Clones of local clones that are followed to the original.
CLONES_MAX = 8
#: Hooks run with these variables, which point git at their own repository, whatever the folder.
_HOOK_VARIABLES = ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE")
#: The forms of a URL in git-clone(1): ``SCHEME://[USER@]HOST[:PORT]/PATH`` and ``[USER@]HOST:PATH``.
_URL = re.compile(r"[\w+.-]+://(?:[^/]*@)?(?P<host>[^/]+?)(?::\d+)?(?P<path>/[^?#]*)(?:[?#].*)?")
_SCP = re.compile(r"(?:[^/]*@)?(?P<host>[^/:]+):(?!//)(?P<path>.+)")


class _Source(NamedTuple):
    """A folder of a command line, or files that it names in one folder."""

    place: str
    kind: str = PATH
    lineage: str = ""
    is_whole: bool = False  # a tracked folder of which no file is left out


def origin_of(paths: Sequence[Path], named: bool) -> Origin:
    """The origin of the folders and files of one command line; ``named``: it has ``--set``."""
    resolved = {path.resolve() for path in paths}
    files = {path for path in resolved if not path.is_dir()}
    sources = {_locate(folder) for folder in resolved - files}
    for folder in {file.parent for file in files}:
        sources.update(_locate_files(folder, {file for file in files if file.parent == folder}))
    found = sorted(sources)
    place = ", ".join(source.place for source in found).encode(errors="backslashreplace").decode()
    if len(place) > PLACE_CHARS_MAX:
        place = f"{place[: PLACE_CHARS_MAX - 20]}... {digest(place)}"
    kind = min((source.kind for source in found), key=(PATH, LOCAL, REMOTE).index)
    is_whole = len(found) <= FOLDERS_MAX and all(source.is_whole for source in found)
    return Origin(
        place,
        kind,
        named,
        listed=bool(files),
        folders=tuple(digest(source.place) for source in found) if is_whole else (),
        lineage=digest(sorted(source.lineage for source in found)) if kind != PATH else "",
    )


def checkout_at(folder: Path, file_digest: str = "", has_own_name: bool = False, stated_name: str = "") -> Checkout:
    """Return where the project in a folder comes from. The other arguments are the fields of :class:`Checkout`."""
    origin = origin_of([folder], named=False)
    return Checkout(origin.place, origin.lineage, origin.kind == REMOTE, file_digest, has_own_name, stated_name)


def earlier_places(folder: Path) -> tuple[str, ...]:
    """Return the places that a repository's folder had before the first commit, if that was on this machine."""
    folder = folder.resolve()
    top = _git(folder, "rev-parse", "--show-toplevel") if _may_be_in_repository(folder) else ""
    if not top or not folder.is_relative_to(top):
        return ()
    main_worktree = _git(folder, "worktree", "list", "--porcelain").partition("\n")[0].removeprefix("worktree ")
    roots = {Path(top), Path(main_worktree or top), _original(Path(top))[0]}
    places = (_on_this_machine(root / folder.relative_to(top)).place for root in roots)
    return tuple(sorted(place.encode(errors="backslashreplace").decode() for place in places))


def repository_name(url: str) -> str:
    """``HOST/PATH`` of a git URL: the same over SSH and HTTPS, and without credentials.  Empty for a local path."""
    match = _URL.fullmatch(url) or _SCP.fullmatch(url)
    if match is None or url.startswith("file://"):
        return ""
    return f"{match['host'].lower()}/{match['path'].strip('/').removesuffix('.git')}"


def _locate(folder: Path) -> _Source:
    """Where a folder is."""
    top = _git(folder, "rev-parse", "--show-toplevel") if _may_be_in_repository(folder) else ""
    if not top or not folder.is_relative_to(top):
        return _on_this_machine(folder)
    repository = _identify(Path(top))
    inside = folder.relative_to(top)
    if repository is None:
        return _on_this_machine(folder)
    place = f"{inside} in {repository.place}"
    if not _git(folder, "ls-files"):  # a folder that git does not track may hold one application after another
        return _Source(place)
    return _Source(place, repository.kind, f"{inside} in {repository.lineage}", is_whole=True)


def _locate_files(folder: Path, files: set[Path]) -> list[_Source]:
    """Where files of one folder are; they are whole if they are all with their suffixes, as ``*.service`` gives."""
    tracked = {folder / name for name in _git(folder, "ls-files", "-z").split("\0")}
    if tracked.isdisjoint(files) or (source := _locate(folder)).kind == PATH:
        return [_on_this_machine(file) for file in files]
    suffixes = {file.suffix for file in files}
    is_whole = files == {path for path in folder.glob("*") if path.suffix in suffixes}
    return [source._replace(place=f"files of {source.place}", is_whole=is_whole)]


def _on_this_machine(path: Path) -> _Source:
    return _Source(f"{socket.gethostname()}:{path}")


def _identify(repository: Path) -> _Source | None:
    """What all clones of a repository have in common; None if it has neither URL nor commits."""
    repository, name = _original(repository)
    if name:
        return _Source(name, REMOTE, _first_commit(repository) or name)
    # a path may hold one repository after another, as the workspace of a CI runner does
    first_commit = _first_commit(repository)
    if not first_commit:
        return None
    return _Source(f"{socket.gethostname()}:{repository} (first commit {first_commit[:12]})", LOCAL, first_commit)


def _original(repository: Path) -> tuple[Path, str]:
    """Follow local clones to the repository that they come from. Return that, and the name of its remote if any."""
    for _ in range(CLONES_MAX):
        url = _remote_url(repository)
        if name := repository_name(url):
            return repository, name
        original = (repository / unquote(url.removeprefix("file://"))).resolve()
        if not url or not os.path.isdir(original):
            break
        repository = original.parent if original.name == ".git" else original
    return repository, ""


def _first_commit(repository: Path) -> str:
    return _git(repository, "rev-list", "--max-parents=0", "--first-parent", "HEAD")


def _remote_url(repository: Path) -> str:
    """The URL of the remote ``origin``, or of the only remote."""
    remotes = _git(repository, "remote").split()
    return _git(repository, "remote", "get-url", "--", remotes[0] if len(remotes) == 1 else "origin")


def commit_of(folder: Path) -> Commit | None:
    """Return the commit that is checked out, or None if it has no file in the folder."""
    if not _may_be_in_repository(folder) or not _git(folder, "ls-tree", "--name-only", "HEAD"):
        return None
    head = _git(folder, "log", "-1", "--no-show-signature", "--encoding=UTF-8", "--format=%H %s")
    if not head:
        return None
    commit, _, subject = os.fsencode(head).decode(errors="replace").partition(" ")
    # A clean tree has only the line about its branch, so a failure of git does not pass for one.
    status = _git(folder, "--no-optional-locks", "status", "--porcelain", "--branch", "--untracked-files=normal")
    return Commit(commit, subject[:SUBJECT_CHARS_MAX], is_dirty=len(status.splitlines()) != 1)


def _may_be_in_repository(folder: Path) -> bool:
    """Return whether a folder or one above it has a ``.git``, which is cheaper to find out than running git."""
    return any((parent / ".git").exists() for parent in (folder.resolve(), *folder.resolve().parents))


def tracked_files(folder: Path) -> set[bytes] | None:
    """The paths below a folder that git tracks; None outside a repository."""
    if not _may_be_in_repository(folder):
        return None
    return set(os.fsencode(_git(folder, "ls-files", "-z", "--recurse-submodules")).split(b"\0"))


def _git(folder: Path, *arguments: str) -> str:
    """What git prints; empty if it fails or is not installed."""
    try:
        return os.fsdecode(run_git(folder, *arguments)).rstrip("\n")
    except OSError, subprocess.SubprocessError:
        return ""


def run_git(folder: Path, *arguments: str, stdin: bytes = b"") -> bytes:
    """Return what git prints. Raise ``OSError`` or ``SubprocessError`` if it is not installed or fails."""
    variables = {name: value for name, value in os.environ.items() if name not in _HOOK_VARIABLES}
    command = ["git", "-C", str(folder), *arguments]
    return subprocess.run(command, input=stdin, capture_output=True, check=True, timeout=GIT_S, env=variables).stdout
