"""Reads and writes the host names in the extended attributes of folders.

See ``argosy_core/rules/container/host_names.py``.

It is a program of its own (standard library only), because a mount may hang.

usage: python -I -S name_marks.py read FOLDER... | write MARK [FOLDER KEY]...
"""

from __future__ import annotations

import errno
import json
import os
import re
import sys
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import islice

_PREFIX = "user.argosy.hostname."
#: The most marks of one folder. On ext4, they share 4 KiB with its access control lists.
MARKS_MAX = 32
#: How many levels, folders, and entries of each folder are searched for data under a host name.
_DEPTH_MAX = 3
_FOLDERS_MAX = 50
_ENTRIES_MAX = 200
#: The data directory of an Erlang node, such as RabbitMQ's ``mnesia/rabbit@HOST``.
_FILED = re.compile(r"[\w.-]+@([0-9a-f]{12})")
_WITHOUT_MARKS = (errno.ENOENT, errno.ENOTDIR, errno.ENOTSUP, errno.ENODATA, errno.EACCES, errno.EPERM, errno.EROFS)


def read_marks(folder: str) -> dict[str, str]:
    """Return the marks of a folder by their keys."""
    marks = {}
    with _if_supported():
        for attribute in os.listxattr(folder):
            if attribute.startswith(_PREFIX) and attribute.isascii():
                marks[attribute.removeprefix(_PREFIX)] = os.getxattr(folder, attribute).decode(errors="replace")
    return marks


def write_mark(folder: str, key: str, mark: str) -> None:
    """Give a folder a mark durably, unless it has the maximum number of them."""
    marks = read_marks(folder)
    if marks.get(key) == mark or (key not in marks and len(marks) >= MARKS_MAX):
        return
    with _if_supported():
        descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.setxattr(descriptor, _PREFIX + key, mark.encode())
            os.fsync(descriptor)
        finally:
            os.close(descriptor)


def filed_names(top: str) -> dict[str, float]:
    """Return the generated host names under which a folder has data, each with the time of its last change."""
    found = {}
    pending = deque([(top, 1)])
    for _ in range(_FOLDERS_MAX):
        if not pending:
            break
        folder, depth = pending.popleft()
        with suppress(OSError), os.scandir(folder) as entries:
            for entry in islice(entries, _ENTRIES_MAX):
                if entry.name.startswith(".") or not entry.is_dir(follow_symlinks=False):
                    continue
                if match := _FILED.fullmatch(entry.name):
                    found[match[1]] = entry.stat(follow_symlinks=False).st_mtime
                elif depth < _DEPTH_MAX:
                    pending.append((entry.path, depth + 1))
    return found


@contextmanager
def _if_supported() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno not in _WITHOUT_MARKS:
            raise


def _main(action: str, *words: str) -> None:
    if action == "read":
        json.dump([{"marks": read_marks(folder), "filed": filed_names(folder)} for folder in words], sys.stdout)
        return
    for folder, key in zip(words[1::2], words[2::2], strict=True):
        write_mark(folder, key, words[0])


if __name__ == "__main__":
    try:
        _main(*sys.argv[1:])
    except OSError as failure:
        sys.exit(str(failure))
