"""Tells from its name what a path of a machine holds."""

from __future__ import annotations

import posixpath
import re

#: Paths that every machine has, and whose files are no data.
_OF_EVERY_MACHINE = """
    /dev /proc /sys /run /var/run /lib/modules /usr/lib/modules /usr/src /usr/share/zoneinfo /usr/share/ca-certificates
    /etc/localtime /etc/timezone /etc/machine-id /etc/os-release /etc/hostname /etc/hosts /etc/resolv.conf /etc/passwd
    /etc/group /etc/ssl/certs /var/lib/docker /var/log/journal /cgroup
""".split()
_FILE_NAME = re.compile(
    r".*\.(conf|cnf|cfg|ini|toml|ya?ml|json|xml|env|properties|sql|sh|py|php|js|exs|rb|lua|vcl|html|txt|pem|crt|key"
    r"|template|htpasswd|htaccess|sqlite3?)|[A-Z][a-z]+file|crontab|htpasswd|authorized_keys|known_hosts|id_[a-z0-9]*(sa|25519)"
)
_SUFFIX = re.compile(r"[^.].*\.([A-Za-z]\w+)")


def is_within(path: str, folder: str) -> bool:
    """Whether a path is a folder itself, or below it."""
    return f"{path}/".startswith(f"{folder.rstrip('/')}/")


def is_of_every_machine(path: str) -> bool:
    """Whether a path of the machine holds no data that a service must stay with."""
    return path == "/" or any(is_within(path, folder) for folder in _OF_EVERY_MACHINE)


def is_engine_socket(path: str) -> bool:
    """Whether a path is the socket of a container engine."""
    return posixpath.basename(path) in ("docker.sock", "podman.sock", "containerd.sock")


def looks_like_file(source: str, target: str) -> bool:
    """Whether a missing path was meant to be a file; the engine would create a folder in its place."""
    names = [posixpath.basename(path.rstrip("/")) for path in (source, target)]
    suffixes = [match and match[1] for match in map(_SUFFIX.fullmatch, names)]
    return any(map(_FILE_NAME.fullmatch, names)) or (suffixes[0] is not None and suffixes[0] == suffixes[1])
