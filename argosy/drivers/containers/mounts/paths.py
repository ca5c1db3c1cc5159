"""Opens paths of the machine in which a container may have placed symbolic links.  Everything here blocks."""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

#: Directories of the system.  Only links directly in them are followed, such as /var/run or /srv/data.
SYSTEM = frozenset(
    "/ /bin /boot /dev /etc /home /lib /lib64 /media /mnt /opt /proc /root /run /sbin /srv /sys /tmp /usr /usr/bin "
    "/usr/lib /usr/lib64 /usr/sbin /var /var/cache /var/lib /var/log /var/srv".split()
)
#: The most links in one path, as in Linux.
_LINKS_MAX = 40


def resolved(path: str) -> str:
    """An absolute path without its links.  Raises ``OSError`` for a link that a container or a user may have made."""
    if not path.startswith("/"):
        raise OSError(errno.EINVAL, "not an absolute path", path)
    real = "/"
    rest = path.split("/")[::-1]
    links = 0
    while rest:
        step = os.path.normpath(os.path.join(real, rest.pop()))
        if not os.path.islink(step):
            real = step
            continue
        links += 1
        if real not in SYSTEM or os.lstat(step).st_uid not in (0, os.geteuid()) or links > _LINKS_MAX:
            raise OSError(errno.ELOOP, "Argosy does not follow a symbolic link here; name the path it leads to", step)
        target = os.readlink(step)
        real = "/" if target.startswith("/") else real
        rest += target.split("/")[::-1]
    return real


@contextmanager
def parent_of(real: str, create: bool = False) -> Iterator[int]:
    """A descriptor of the directory above a resolved path; raises ``OSError`` if a link has appeared since."""
    with ExitStack() as stack:
        folder = os.open("/", os.O_PATH)
        stack.callback(os.close, folder)
        for name in real.split("/")[1:-1]:
            if create:
                with suppress(FileExistsError):
                    os.mkdir(name, dir_fd=folder)
            folder = os.open(name, os.O_PATH | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=folder)
            stack.callback(os.close, folder)
        yield folder


def make_directory(path: str, mode: int) -> None:
    """Create a directory and those above it, unless it exists."""
    if os.path.isdir(path):
        return
    real = resolved(path)
    with parent_of(real, create=True) as parent:
        with suppress(FileExistsError):
            os.mkdir(os.path.basename(real), stat.S_IRWXU, dir_fd=parent)
        made = os.open(os.path.basename(real), os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=parent)
        try:
            os.chmod(made, mode)
        finally:
            os.close(made)
