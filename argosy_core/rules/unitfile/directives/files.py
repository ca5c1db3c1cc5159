"""The key ``File=``, and the keys with which the command line fixes the versions of files and secrets."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from .. import secrets

#: The most ``File=`` of one unit.
FILES_MAX = 100
#: ``$ARGOSY_FILES`` in a container.
CONTAINER_FOLDER = "/run/files"
FILE_VERSION_KEY = "FileVersion"
SECRET_VERSION_KEY = "SecretVersion"  # noqa: S105
_OWNER = r"[A-Za-z0-9:_.@\\-]{1,256}"
_FILE_VERSION = re.compile(rf"(.+) ({_OWNER}/[0-9a-f]{{64}})")
_SECRET_VERSION = re.compile(r"([^@]+)@[0-9a-f]{32}")
_OPTIONS = ("target", "mode", "uid", "gid", "mount")
#: The values of ``mount=``: the container may change its copy; the folder's edits go into the volume at its target.
WRITABLE = "rw"
SYNCED = "sync"


@dataclass(frozen=True, slots=True)
class ShippedFile:
    """A file or folder that a unit receives."""

    source: str  # on the operator's disk
    target: str  # below ``$ARGOSY_FILES``, or a whole path in a container
    mode: int | None = None  # of each file; None: 0755 if it is executable, else 0644
    uid: int = 0
    gid: int = 0
    #: empty: read-only.  Machines compare the repr with what an earlier version has written.
    mount: str = field(default="", repr=False)

    @property
    def is_private(self) -> bool:
        """Whether its mode does not let others read it."""
        return self.mode is not None and not self.mode & 0o004

    @property
    def mount_point(self) -> str:
        """Where a container has it."""
        return posixpath.join(CONTAINER_FOLDER, self.target)


def source_of(value: str) -> str:
    """The source in a value of ``File=``; raises ``ValueError``."""
    text = _split(value)[0]
    if not text or "\0" in text:
        raise ValueError("expected SOURCE[,target=PATH][,mode=MODE], with the name of a file or folder")
    if "%" in text.replace("%%", ""):
        raise ValueError(f"{text}: a source cannot use specifiers, because it is read once; %% is a percent sign")
    return posixpath.normpath(text.replace("%%", "%"))


def options_of(value: str) -> str:
    """What follows the source in a value of ``File=``."""
    return value[len(_split(value)[0]) :].lstrip()


def mount_of(value: str) -> str:
    """The option ``mount=`` in a value of ``File=``; empty if it has none."""
    return next((word.removeprefix("mount=") for word in _split(value)[:0:-1] if word.startswith("mount=")), "")


def _split(value: str) -> list[str]:
    """A name may have commas: only one that begins an option ends it."""
    return [part.rstrip() for part in re.split(r",\s*(?=[A-Za-z]+=)", value)]


def parse(source: str, options: str) -> ShippedFile:
    """A file with the options that follow its source; raises ``ValueError``."""
    given: dict[str, str] = {}
    for word in _split(options)[1:]:
        key, _, text = word.partition("=")
        if key not in _OPTIONS:
            raise ValueError(f"{word!r} is not one of target=, mode=, uid=, gid=, mount=")
        given[key] = text
    if given.get("mount", WRITABLE) not in (WRITABLE, SYNCED):
        raise ValueError(f"mount={given['mount']}: expected {WRITABLE} or {SYNCED}")
    if given.get("mount") == SYNCED and given.keys() != {"target", "mount"}:
        raise ValueError(f"mount={SYNCED} needs target=, and takes no other option")
    is_beside = not source.startswith(("/", "../"))
    target = given.get("target", source if is_beside else posixpath.basename(source))
    parts = [part for part in target.split("/") if part not in ("", ".")]
    if not parts or ".." in parts or "\0" in target:
        raise ValueError(f"target={target}: expected a name or a path without .., such as target=site")
    root = "/" if target.startswith("/") else ""
    return ShippedFile(
        source,
        root + "/".join(parts),
        secrets.number(given, "mode", 0, 8) if "mode" in given else None,
        secrets.number(given, "uid", 0, 10),
        secrets.number(given, "gid", 0, 10),
        given.get("mount", ""),
    )


def parse_file_version(value: str) -> tuple[str, str]:
    """The source and the version in a value of ``FileVersion=``; raises ``ValueError``."""
    found = _FILE_VERSION.fullmatch(value)
    if found is None:
        raise ValueError("expected SOURCE OWNER/DIGEST; the command line writes this key, so remove the line")
    return found[1], found[2]


def parse_secret_version(value: str) -> tuple[str, str]:
    """The secret and the version in a value of ``SecretVersion=``; raises ``ValueError``."""
    found = _SECRET_VERSION.fullmatch(value)
    if found is None:
        raise ValueError("expected NAME@ID; the command line writes this key, so remove the line")
    return secrets.check_name(found[1]), value


def is_owner(name: str) -> bool:
    """Whether a version may begin with this name."""
    return re.fullmatch(_OWNER, name) is not None


def problems_of_process(files: Sequence[ShippedFile], has_dynamic_user: bool) -> list[str]:
    """What is wrong with the files of a unit that runs processes."""
    found: list[str] = []
    for file in files:
        if file.target.startswith("/"):
            found.append(f"target={file.target}: a process finds its files below $ARGOSY_FILES; use a relative path")
        if file.mount:
            found.append("mount= is for containers")
        if file.uid or file.gid:
            found.append("uid= and gid= are for containers; the unit's user can read its files")
        if has_dynamic_user and file.is_private:
            found.append("with DynamicUser= the files belong to root, so mode= must let others read them")
    for outer, inner in pairwise(sorted(f"{file.target}/" for file in files)):
        if inner.startswith(outer):
            found.append(f"the targets {outer[:-1]} and {inner[:-1]} overlap; give one of them another target=")
    return found


def problems_of_container(
    files: Iterable[ShippedFile], mounted: Iterable[str], of_volumes: Iterable[str] = ()
) -> list[str]:
    """What is wrong with the files of a container that has these other mount points, some of named volumes."""
    found = []
    taken = set(mounted)
    volumes = set(of_volumes)
    is_synced = dict[str, bool]()
    for file in files:
        if is_synced.setdefault(file.source, file.mount == SYNCED) != (file.mount == SYNCED):
            found.append(f"{file.source} is shipped both with and without mount={SYNCED}")
        if file.mount == SYNCED:
            if file.mount_point not in volumes:
                found.append(f"mount={SYNCED} needs a named volume of its own at {file.mount_point}")
            volumes.discard(file.mount_point)
        elif file.mount_point in taken:
            found.append(f"{file.mount_point} is mounted twice")
        taken.add(file.mount_point)
    return found
