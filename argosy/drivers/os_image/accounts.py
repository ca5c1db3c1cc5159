"""Keeps the numbers of a system's users and groups, because they own files on the data partition.

Debian numbers most accounts in the order of installation, which differs between releases.  A package accepts an account
that exists already.  Ceph's number is the same in all releases.
"""

from __future__ import annotations

import shlex
from typing import NamedTuple


class _User(NamedTuple):
    name: str
    uid: int
    gid: int
    home: str


_NO_GROUP = 65534
#: The accounts that Debian 12 creates.  They are not imposed on it, since added packages may have shifted them.
_USERS_OF_12 = (
    _User("uuidd", 100, 106, "/run/uuidd"),
    _User("messagebus", 101, 107, "/nonexistent"),
    _User("haproxy", 102, 109, "/var/lib/haproxy"),
    _User("sshd", 103, _NO_GROUP, "/run/sshd"),
    _User("systemd-resolve", 996, 996, "/"),
    _User("systemd-timesync", 997, 997, "/"),
    _User("systemd-network", 998, 998, "/"),
)
_GROUPS_OF_12 = {
    "rdma": 101,
    "input": 102,
    "sgx": 103,
    "kvm": 104,
    "render": 105,
    "_ssh": 108,
    "docker": 110,
    "systemd-journal": 999,
}
#: Users that images have gained since.  Debian counts up from 100 and down from 999, so these displace no other.
_LATER_USERS = (
    _User("_rpc", 500, _NO_GROUP, "/run/rpcbind"),
    _User("statd", 501, _NO_GROUP, "/var/lib/nfs"),
    _User("dhcpcd", 502, _NO_GROUP, "/usr/lib/dhcpcd"),
)


def steps(release: int) -> list[str]:
    """Return the hooks of mmdebstrap that create the accounts, before their packages are installed."""
    if release == 12:
        return [_add_users(*_LATER_USERS)]
    groups = _GROUPS_OF_12 | {user.name: user.gid for user in _USERS_OF_12 if user.gid != _NO_GROUP}
    lines = [f"{name}:*:{gid}:" for name, gid in groups.items()]
    return [_append("etc/group", lines), _add_users(*_USERS_OF_12, *_LATER_USERS)]


def _add_users(*users: _User) -> str:
    return _append(
        "etc/passwd", [f"{user.name}:*:{user.uid}:{user.gid}::{user.home}:/usr/sbin/nologin" for user in users]
    )


def _append(file: str, lines: list[str]) -> str:
    return f'printf "%s\\n" {shlex.join(lines)} >> "$1/{file}"'
