"""The limit on open files: raised for the host process, restored for the processes it starts."""

from __future__ import annotations

import contextlib
import resource

#: Soft and hard limit of this process when it started.
ORIGINAL = resource.getrlimit(resource.RLIMIT_NOFILE)


def raise_limit() -> None:
    """Raise the limit; to be called before listeners are opened, which reserve a part of it."""
    with contextlib.suppress(OSError, ValueError):  # the kernel's maximum may have been lowered since
        resource.setrlimit(resource.RLIMIT_NOFILE, (ORIGINAL[1], ORIGINAL[1]))


def restore(process: int) -> None:
    """Restore the limit of a child: some programs cannot use descriptors above 1,023."""
    with contextlib.suppress(OSError):  # it ended already
        resource.prlimit(process, resource.RLIMIT_NOFILE, ORIGINAL)
