"""Raises the limits of a stock kernel that several hundred containers would reach.  It blocks."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

#: All network namespaces share one table of neighbours, which holds 1,024 entries by default, and each container has
#: one for each peer.  With cgroup v2, each container's shim takes one of root's 128 instances of inotify.
LEAST = {
    "net/ipv4/neigh/default/gc_thresh2": 32_768,
    "net/ipv4/neigh/default/gc_thresh3": 65_536,
    "fs/inotify/max_user_instances": 8_192,
}


def make_room(settings: Path = Path("/proc/sys")) -> None:
    """Raise each limit that is lower.

    Only the first network namespace shows all of them.  A host in another does not own the kernel, and changes nothing.
    """
    if all((settings / name).exists() for name in LEAST):
        for name, least in LEAST.items():
            with suppress(OSError):  # The settings are read-only in a container.
                if int((settings / name).read_text()) < least:
                    (settings / name).write_text(str(least))
