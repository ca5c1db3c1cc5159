"""Decides what becomes of a mounted path: a shipped file, a volume, or a path of the machine."""

from __future__ import annotations

import posixpath
import re

from .context import is_within

#: Folders that programs only read, although Compose files seldom mount them with ``:ro``.
_ONLY_READ = """
    /docker-entrypoint-initdb.d /docker-entrypoint.d /etc/nginx/templates /usr/share/nginx/html /etc/prometheus
    /etc/alertmanager /etc/grafana/provisioning /etc/mysql/conf.d /etc/mysql/mariadb.conf.d /usr/local/etc/haproxy
    /etc/caddy /usr/local/etc/php /usr/share/logstash/pipeline
""".split()
#: Paths that every machine has, and whose files are no data.
_OF_EVERY_MACHINE = """
    /dev /proc /sys /run /var/run /lib/modules /usr/lib/modules /usr/src /usr/share/zoneinfo /usr/share/ca-certificates
    /etc/localtime /etc/timezone /etc/machine-id /etc/os-release /etc/hostname /etc/hosts /etc/resolv.conf /etc/passwd
    /etc/group /etc/ssl/certs /var/lib/docker /var/log/journal
""".split()
_FILE_NAME = re.compile(
    r".*\.(conf|cnf|cfg|ini|toml|ya?ml|json|xml|env|properties|sql|sh|py|php|js|exs|rb|lua|vcl|html|txt|pem|crt|key"
    r"|template|htpasswd|htaccess|sqlite3?)|[A-Z][a-z]+file"
)
_SUFFIX = re.compile(r"[^.].*\.([A-Za-z]\w+)")


def is_only_read(target: str) -> bool:
    """Whether containers are known not to write to a folder."""
    return any(is_within(target, folder) for folder in _ONLY_READ)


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
