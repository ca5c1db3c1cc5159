"""Asks Git what it tracks and what it ignores in a mount, also about files that this checkout lacks."""

from __future__ import annotations

import os
import posixpath
import subprocess
from collections.abc import Collection
from pathlib import Path

from argosy_core.rules.files.local_changes import Standing

from ..units.origins import run_git

#: The mode of a submodule in Git's index.
_SUBMODULE = b"160000"
#: The exit status of ``git check-ignore`` if none of the paths is ignored.
_NONE_IGNORED = 1


class Repositories:
    """The repositories around a project. Each is listed only once."""

    def __init__(self, project: Path) -> None:
        self._project = project.resolve()
        self._indexes: dict[Path, dict[bytes, bytes]] = {}
        #: Why Git could not be asked, if that has happened.
        self.failure = ""

    def standings(self, mount: Path, paths: Collection[bytes]) -> dict[bytes, Standing]:
        """Return the standing of paths below a mount. A folder ends with a slash, and the mount itself is empty."""
        mount = Path(os.path.normpath(mount))
        start = self._project if mount.is_relative_to(self._project) else mount
        top = next((folder for folder in (start, *start.parents) if _is_repository(folder)), Path(mount.anchor))
        prefix = os.fsencode(mount.relative_to(top))
        whole = {path: (prefix + b"/" + path if path else prefix).removeprefix(b"./") for path in paths}
        found = self._below(top, set(whole.values()), mount)
        if found.get(prefix) is Standing.TRACKED and mount.is_symlink() and mount.is_file():
            return self.standings(mount.resolve(), paths)  # Git tracks the link, but its goal is shipped.
        return {path: found[whole[path]] for path in paths}

    def _below(self, top: Path, paths: set[bytes], mount: Path) -> dict[bytes, Standing]:
        """Ask the repository at ``top``, if there is one. It decides up to the next repository or symbolic link."""
        try:
            index = self._index(top)
            borders = _borders(top, paths, index)
            ignored = _ignored(top, set(borders.values()))
        except (OSError, subprocess.SubprocessError) as error:
            self.failure = _cause(error)
            return dict.fromkeys(paths, Standing.UNKNOWN)
        unlisted = Standing.UNTRACKED if self._is_in_use(top, index) else Standing.WITHOUT_GIT
        found = {}
        beyond: dict[bytes, set[bytes]] = {}
        for path, border in borders.items():
            name = border.rstrip(b"/")
            place = top / os.fsdecode(name)
            if name not in index and border in ignored:
                found[path] = Standing.IGNORED
            elif border == path:
                found[path] = Standing.TRACKED if name in index else unlisted
            elif index.get(name) == _SUBMODULE and not _is_repository(place):
                found[path] = Standing.IGNORED
            else:
                beyond.setdefault(name, set()).add(path)
        for name, inside in beyond.items():
            place = top / os.fsdecode(name)
            rest = {path: path.removeprefix(name + b"/") for path in inside}
            if place.is_symlink():
                answers = self._behind_link(place, set(rest.values()), mount)
            else:
                answers = self._below(place, set(rest.values()), mount)
            found |= {path: answers[rest[path]] for path in inside}
        return found

    def _behind_link(self, link: Path, paths: set[bytes], mount: Path) -> dict[bytes, Standing]:
        """Only a link on the way to the mount is followed. One inside it is shipped as a link."""
        goal = Path(os.path.realpath(link))
        if not mount.is_relative_to(link) or goal.is_symlink():  # The latter is a loop.
            return dict.fromkeys(paths, Standing.UNTRACKED)
        return self.standings(goal, paths)

    def _index(self, top: Path) -> dict[bytes, bytes]:
        """Return the modes of the paths that a repository tracks."""
        if top not in self._indexes:
            listing = run_git(top, "ls-files", "--stage", "-z") if _is_repository(top) else b""
            entries = (entry.partition(b"\t") for entry in listing.split(b"\0") if entry)
            self._indexes[top] = {path: details.partition(b" ")[0] for details, _, path in entries}
        return self._indexes[top]

    def _is_in_use(self, top: Path, index: Collection[bytes]) -> bool:
        """A repository that has no file of the project, such as that of a home directory, says nothing about it."""
        if top not in self._project.parents:
            return bool(index)
        prefix = os.fsencode(self._project.relative_to(top)) + b"/"
        return any(path.startswith(prefix) for path in index)


def _borders(top: Path, paths: set[bytes], index: dict[bytes, bytes]) -> dict[bytes, bytes]:
    """Return for each path the first repository or link above it, or else the path itself."""
    known: dict[bytes, bytes] = {b"": b""}

    def border_at(folder: bytes) -> bytes:
        if folder not in known:
            place = top / os.fsdecode(folder)
            if outer := border_at(posixpath.dirname(folder)):
                known[folder] = outer
            elif place.is_symlink():
                known[folder] = folder
            elif index.get(folder) == _SUBMODULE or _is_repository(place):
                known[folder] = folder + b"/"
            else:
                known[folder] = b""
        return known[folder]

    return {path: border_at(posixpath.dirname(path)) or path for path in paths}


def _ignored(top: Path, paths: set[bytes]) -> set[bytes]:
    """Return the paths that match a rule for ignoring, even if they are tracked."""
    if not _is_repository(top):
        return set()
    listed = b"".join(b"./%s\0" % path for path in paths)  # The prefix keeps a leading colon from being syntax.
    try:
        output = run_git(top, "check-ignore", "--no-index", "--stdin", "-z", stdin=listed)
    except subprocess.CalledProcessError as error:
        if error.returncode != _NONE_IGNORED:
            raise
        return set()
    return {path.removeprefix(b"./") for path in output.split(b"\0")}


def _is_repository(folder: Path) -> bool:
    return os.path.exists(folder / ".git")


def _cause(error: OSError | subprocess.SubprocessError) -> str:
    if isinstance(error, FileNotFoundError):
        return "the program git is not installed"
    if isinstance(error, subprocess.CalledProcessError):
        first_line = error.stderr.decode(errors="replace").partition("\n")[0]
        return f"git says: {first_line[:200]}"
    return "git does not answer" if isinstance(error, subprocess.TimeoutExpired) else f"git cannot run: {error}"
