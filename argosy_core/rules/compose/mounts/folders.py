"""Decides what becomes of a mounted path: a shipped file, a volume, or a path of the machine."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable

from ...volumes import of_images
from ..model import Mount
lazy from ...volumes.machine_paths import is_engine_socket, is_within

#: Folders that programs only read, although Compose files seldom mount them with ``:ro``.
_ONLY_READ = """
    /docker-entrypoint-initdb.d /docker-entrypoint.d /etc/nginx/templates /usr/share/nginx/html /etc/prometheus
    /etc/alertmanager /etc/grafana/provisioning /etc/mysql/conf.d /etc/mysql/mariadb.conf.d /usr/local/etc/haproxy
    /etc/caddy /usr/local/etc/php /usr/share/logstash/pipeline /etc/nginx/sites-available /etc/nginx/sites-enabled
    /etc/nginx/snippets /etc/grafana/dashboards /etc/loki /etc/promtail /etc/telegraf /etc/haproxy /etc/envoy
    /etc/traefik/dynamic /opt/keycloak/data/import /opt/keycloak/themes /etc/clickhouse-server/config.d
""".split()
#: nginx writes its sites to the first folder only if it has the second, or the engine's socket.
_NGINX_SITES = "/etc/nginx/conf.d"
_NGINX_TEMPLATES = "/etc/nginx/templates"
#: Folders of packages and build output; a volume keeps the image's from being hidden by a mounted source tree.
_BUILT = """
    vendor venv .venv __pycache__ bower_components .bundle deps _build build dist out target bin obj .next .nuxt
    .svelte-kit .angular .gradle .cache .yarn .pnpm-store
""".split()
#: Where programs keep the sockets and the memory that they share.
_MEETING_PLACES = ("/run", "/var/run", "/dev/shm")  # noqa: S108
_CERTIFICATE_STORE = re.compile(r"acme\w*\.json")
_DATABASE_FILE = re.compile(r".*\.(db|sqlite3?|rdb)")
#: Images that declare a volume for their data.
_DATABASE = re.compile(r"(.*/)?(postgres|postgis|mysql|mariadb|mongo|couchdb|influxdb|cassandra|neo4j)([:@].*)?")


def is_only_read(target: str, mounts: Iterable[Mount]) -> bool:
    """Whether a container with these mounts is known not to write to a folder."""
    if target == _NGINX_SITES:
        return not any(is_within(one.target, _NGINX_TEMPLATES) or is_engine_socket(one.source) for one in mounts)
    return any(is_within(target, folder) for folder in _ONLY_READ)


def is_scratch(target: str, mounts: Iterable[Mount]) -> bool:
    """Whether a volume without a name probably holds no data: it is temporary, or covers a part of a mounted folder."""
    return of_images.is_scratch(target) or any(is_within(target, one.target) for one in mounts if one.type == "bind")


def comes_from_image(target: str, mounts: Iterable[Mount]) -> bool:
    """Whether a volume without a name is known to have only files that each new image should replace."""
    return of_images.is_scratch(target) or (is_scratch(target, mounts) and posixpath.basename(target) in _BUILT)


def is_data_file(target: str, start: bytes) -> bool:
    """Whether a program is known to write to a file that starts like this; a text like ``zone.db`` is no database."""
    name = posixpath.basename(target)
    is_text = bool(start) and b"\0" not in start
    return bool(_CERTIFICATE_STORE.fullmatch(name) or (_DATABASE_FILE.fullmatch(name) and not is_text))


def is_database(image: str) -> bool:
    """Whether an image is known to keep data in a volume without a name, unless it is given one."""
    return _DATABASE.fullmatch(image) is not None


def is_of_database(image: str, target: str) -> bool:
    """Whether a database server is known to keep its data at a path."""
    return is_database(image) and any(is_within(target, folder) for folder in ("/var/lib", "/data", "/bitnami"))


def is_meeting_place(path: str) -> bool:
    """Whether services that write to this path of the machine mean to reach each other there."""
    return path not in _MEETING_PLACES and any(is_within(path, folder) for folder in _MEETING_PLACES)
