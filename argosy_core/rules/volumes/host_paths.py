"""Directories of a machine whose data has moved into a volume.  Pure.

The volume's name contains the application and the whole path: ``/opt/shop/data`` of ``shop`` becomes
``shop.path.opt.shop.data``.  So the existence of the volume is the record of that choice, which cannot get lost while
the data is there.  See docs/decisions/volumes.md#a-volumes-name-records-its-host-path.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterable

from ..unitfile.spec import UnitSpec

#: The longest name of such a volume.  The names of its backup units and staging directories are derived from it.
NAME_CHARS_MAX = 160
_INFIX = ".path"
_NAME = re.compile(rf"[^./]+\{_INFIX}(\..+)")
#: Directories that belong to the operating system or to a daemon, with all that they contain.
_SYSTEM_TREES = """
    /bin /boot /dev /etc /lib /lib32 /lib64 /proc /run /sbin /sys /usr /var/run /var/lock /var/log/journal
    /var/lib/apt /var/lib/argosy /var/lib/ceph /var/lib/containerd /var/lib/docker /var/lib/dpkg /var/lib/systemd
""".split()
#: Directories that many programs share.  An application may have a directory of its own inside them.
_SYSTEM_PARENTS = """
    / /home /media /mnt /opt /root /srv /tmp /var /var/backups /var/cache /var/lib /var/log /var/spool /var/tmp
""".split()


def volume_of(application: str, path: str) -> str:
    """The name of the volume for a normalized absolute path."""
    escaped = re.sub(rb"[^\w/-]", lambda found: b"..%02x" % found[0][0], path.encode(errors="surrogatepass"))
    return f"{application}{_INFIX}{escaped.decode().replace('/', '.')}"


def path_of(volume: str) -> str:
    """The path whose data a volume has taken over; empty for any other volume."""
    if _INFIX not in volume or (name := _NAME.fullmatch(volume)) is None:
        return ""
    data = re.sub(
        rb"\.\.([0-9a-f]{2})|\.", lambda found: bytes([int(found[1], 16)]) if found[1] else b"/", name[1].encode()
    )
    path = data.decode(errors="replace")
    return path if volume_of(volume.partition(".")[0], normalized(path)) == volume else ""


def may_begin(start: str) -> bool:
    """Whether the name of such a volume can begin with this text, which includes its application."""
    _, dot, rest = start.partition(".")
    return bool(dot) and (f"{_INFIX}.".startswith(f".{rest}") or f".{rest}".startswith(f"{_INFIX}."))


def is_copy_of_path(volume: str, source: str) -> bool:
    """Whether the source of an import is the volume's directory.  Other absolute sources are state directories."""
    return bool(source) and path_of(volume) == source


def normalized(path: str) -> str:
    """An absolute path without dots and without repeated or trailing slashes."""
    return posixpath.normpath("/" + path.lstrip("/"))


def overlap(first: str, second: str) -> bool:
    """Whether one path is the other or contains it.  The root does not count: monitoring agents mount it."""
    return first == second or first.startswith(f"{second}/") or second.startswith(f"{first}/")


def holder_of(path: str, directories: Iterable[str]) -> str:
    """Return the innermost of the directories that is a path or contains it, or an empty string."""
    return max((one for one in directories if f"{path}/".startswith(f"{one}/")), key=len, default="")


def outermost(paths: Collection[str]) -> set[str]:
    """Return the paths that are not inside another of them."""
    return {path for path in paths if not holder_of(posixpath.dirname(path), set(paths) - {path})}


def is_of_system(path: str) -> bool:
    """Whether a normalized path cannot be the data of one application."""
    return path in _SYSTEM_PARENTS or any(overlap(path, tree) for tree in _SYSTEM_TREES)


def refusal(application: str, path: str) -> str:
    """Why a normalized path cannot become a volume on any machine; empty if it can."""
    if is_of_system(path):
        return f"{path} is a system directory; only a directory with the application's own data can become a volume"
    if len(volume_of(application, path)) > NAME_CHARS_MAX:
        return f"name_chars_max: the name of the volume for {path[:200]} would exceed {NAME_CHARS_MAX} characters"
    return ""


def mounted_by(spec: UnitSpec) -> list[str]:
    """The normalized paths of its machine that a unit's container mounts."""
    if (inner := spec.container) is None:
        return []
    sources = [bind.partition(":")[0] for bind in inner.binds]
    sources += [mount.get("Source", "") for mount in (*inner.volumes, *inner.mounts)]
    sources += [volume.options.get("device", "") for volume in inner.volume_files.values()]
    return [normalized(source) for source in sources if source.startswith("/")]
