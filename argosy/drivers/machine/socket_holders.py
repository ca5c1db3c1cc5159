"""Finds the processes that have a socket open, and the containers that processes run in."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

from .tcp_sockets import OpenSocket

#: The most descriptors that are examined in search of one socket, which takes about 0.2 s.
DESCRIPTORS_MAX = 100_000
#: The control groups whose directories are remembered.
_GROUPS_MAX = 1_000
#: Where cgroup v2 is mounted: alone, or beside v1.
_UNIFIED = (Path("/sys/fs/cgroup"), Path("/sys/fs/cgroup/unified"))
#: Docker, Podman and containerd name a container's control group after its id.
_CONTAINER_ID = re.compile(r"[0-9a-f]{64}")


def all_processes() -> list[int]:
    """Return the ids of all visible processes."""
    return [int(name) for name in os.listdir("/proc") if name.isdigit()]


def neighbours(found: OpenSocket) -> list[int]:
    """Return the processes in the control group of a socket, or all processes if that is unknown."""
    folder = _folder_of(found.group) if found.group else None
    if folder is not None:
        with suppress(OSError):
            return [int(word) for word in Path(folder, "cgroup.procs").read_text().split()]
    return all_processes()


@lru_cache(_GROUPS_MAX)
def _folder_of(group: int) -> str | None:
    root = next((folder for folder in _UNIFIED if (folder / "cgroup.controllers").exists()), None)
    for folder, _, _ in os.walk(root) if root is not None else ():
        with suppress(OSError):  # It has just been removed.
            if os.stat(folder).st_ino == group:
                return folder
    return None


def holders(found: OpenSocket, processes: Iterable[int]) -> list[int]:
    """Return the process that has a socket open, or else those of its user that this user may not inspect."""
    wanted = f"socket:[{found.inode}]"
    hidden = []
    examined = 0
    for pid in processes:
        try:
            if os.stat(f"/proc/{pid}").st_uid != found.user:
                continue
            for name in reversed(os.listdir(f"/proc/{pid}/fd")):
                examined += 1
                if examined > DESCRIPTORS_MAX:
                    return []
                with suppress(FileNotFoundError):  # It has just been closed.
                    if os.readlink(f"/proc/{pid}/fd/{name}") == wanted:
                        return [pid]
        except PermissionError:
            hidden.append(pid)
        except OSError:
            continue  # It has just ended.
    return hidden


def in_namespace_with(address: str) -> list[int]:
    """Return the processes of the network namespace that has an address of IPv4."""
    namespaces: dict[int, list[int]] = {}
    for pid in all_processes():
        with suppress(OSError):  # Unlike ``ns/net``, this file is visible to every user.
            namespaces.setdefault(os.stat(f"/proc/{pid}/net/dev").st_ino, []).append(pid)
    local_route = re.compile(rf"-- {re.escape(address)}\n\s+/32 host LOCAL")
    found = []
    for members in namespaces.values():
        with suppress(OSError):
            if local_route.search(Path(f"/proc/{members[0]}/net/fib_trie").read_text()):
                found += members
    return found


def container_in(groups: str, own_groups: str) -> str:
    """Return the id of the container in a /proc/PID/cgroup, unless the caller runs in the same one."""
    return next((found for found in _CONTAINER_ID.findall(groups) if found not in own_groups), "")


def is_named_by_stranger(groups: str, container: str, own_groups: str) -> bool:
    """Return whether a container's group lies in that of a service, whose user may name groups as it likes."""
    trusted = {f"user@{os.geteuid()}.service", *re.split(r"[/\n]", own_groups)}
    above = (line.partition(container)[0] for line in groups.splitlines() if container in line)
    return any(name.endswith(".service") and name not in trusted for path in above for name in path.split("/"))


def pid_namespace_depth(pid: int) -> int:
    """Return the number of PID namespaces in which a process has an id. Raise ``OSError`` if it has ended."""
    status = Path(f"/proc/{pid}/status").read_bytes()
    return next((len(line.split()) - 1 for line in status.split(b"\n") if line.startswith(b"NSpid:")), 1)
