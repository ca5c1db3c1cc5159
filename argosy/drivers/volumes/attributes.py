"""The extended attributes of a file, which include its access control lists."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress


def attributes_of(file: int | str) -> dict[bytes, bytes]:
    """The extended attributes, except for the label that the machine's security policy assigns."""
    found = {}
    is_open = isinstance(file, int)
    with suppress(OSError):
        for name in os.listxattr(file, follow_symlinks=is_open):
            if name != "security.selinux":
                found[os.fsencode(name)] = os.getxattr(file, name, follow_symlinks=is_open)
    return found


def set_attributes(file: int, attributes: dict[bytes, bytes]) -> None:
    """Give an open file or directory exactly these extended attributes, as far as its file system has such."""
    for name in attributes_of(file).keys() - attributes:
        with _if_permitted():
            os.removexattr(file, name)
    for name, value in attributes.items():
        with _if_permitted():
            os.setxattr(file, name, value)


@contextmanager
def _if_permitted() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno not in (errno.ENOTSUP, errno.EPERM):
            raise
