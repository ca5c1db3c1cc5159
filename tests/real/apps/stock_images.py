"""Images of real servers that behave like those of Docker Hub, made from Debian 12's packages.

They declare the same volumes, users, ports and stop signals, and their server is process 1.  Each has two names,
such as ``postgres:15`` and ``localhost/postgres:15``, and the same id in every engine.
"""

from __future__ import annotations

import fcntl
import hashlib
import io
import json
import platform
import tarfile
import tempfile
from contextlib import closing
from dataclasses import dataclass, field
from fnmatch import fnmatch
from pathlib import Path
from typing import IO

import docker

from argosy.cli.demo import base_images

from ..network.current_engine import apt_options, runs_on

_SUITE = "bookworm"
_PATH = "PATH=/usr/local/bin:/usr/sbin:/usr/bin"
_OWNER = 999
#: Half of PostgreSQL's image is its compiler of queries.
_LEFT_OUT = ("*/libLLVM*", "*/libz3*", "*/llvmjit*", "*/bitcode/*", "./usr/share/i18n/*", "*/sites-enabled/*")


@dataclass(frozen=True)
class Image:
    name: str
    packages: str
    config: dict[str, object] = field(default_factory=dict)
    user: str = "server"
    #: Folders that belong to ``user``.
    folders: tuple[str, ...] = ()
    entrypoint: str = 'exec "$@"'


POSTGRES = Image(
    "postgres:15",
    "postgresql-15 gosu bash",
    {
        "Cmd": ["postgres"],
        "Env": [f"{_PATH}:/usr/lib/postgresql/15/bin", "PGDATA=/var/lib/postgresql/data", "PG_MAJOR=15"],
        "Volumes": {"/var/lib/postgresql/data": {}},
        "ExposedPorts": {"5432/tcp": {}},
        "StopSignal": "SIGINT",
    },
    "postgres",
    ("var/run/postgresql", "var/lib/postgresql", "var/lib/postgresql/data"),
    """
case $1 in -*) set -- postgres "$@" ;; postgres) ;; *) exec "$@" ;; esac
if [ "$(id -u)" = 0 ]; then
    mkdir -p "$PGDATA" && chown -R postgres "$PGDATA" && chmod 700 "$PGDATA"
    exec gosu postgres "$0" "$@"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    printf '%s\\n' "${POSTGRES_PASSWORD:?}" | initdb --no-sync -E UTF8 --locale=C --pwfile=/dev/stdin
    echo "host all all all scram-sha-256" >>"$PGDATA/pg_hba.conf"
    echo "listen_addresses = '*'" >>"$PGDATA/postgresql.conf"
fi
exec "$@"
""",
)
PATRONI = Image(
    "patroni:3",
    "patroni python3-etcd postgresql-15",
    {"Env": [f"{_PATH}:/usr/lib/postgresql/15/bin"], "User": "postgres"},
    "postgres",
    ("var/run/postgresql", "var/lib/postgresql"),
)
REDIS = Image(
    "redis:7",
    "redis-server gosu",
    {
        "Cmd": ["redis-server"],
        "Env": [_PATH, "REDIS_VERSION=7"],
        "Volumes": {"/data": {}},
        "WorkingDir": "/data",
        "ExposedPorts": {"6379/tcp": {}},
    },
    "redis",
    ("data",),
    """
case $1 in -*) set -- redis-server "$@" ;; redis-server) ;; *) exec "$@" ;; esac
chown -R redis .
exec gosu redis "$@" --protected-mode no
""",
)
NGINX = Image(
    "nginx:1",
    "nginx curl hostname",
    {"Cmd": ["nginx", "-g", "daemon off;"], "ExposedPorts": {"80/tcp": {}}, "StopSignal": "SIGQUIT"},
    folders=("run",),
)
CADDY = Image(
    "caddy:2",
    "caddy",
    {
        "Cmd": ["caddy", "run", "--config", "/etc/caddy/Caddyfile", "--adapter", "caddyfile"],
        "Env": [_PATH, "XDG_CONFIG_HOME=/config", "XDG_DATA_HOME=/data"],
        "ExposedPorts": {"80/tcp": {}, "443/tcp": {}, "443/udp": {}},
    },
    folders=("config", "data"),
)
RABBITMQ = Image(
    "rabbitmq:3.10",
    "rabbitmq-server amqp-tools gosu",
    {
        "Cmd": ["rabbitmq-server"],
        "Env": [
            "PATH=/usr/lib/rabbitmq/bin:/usr/sbin:/usr/bin",
            "LANG=C.UTF-8",
            "RABBITMQ_LOGS=-",
            "ERL_FLAGS=+S 1 +sbwt none +sbwtdcpu none +sbwtdio none +Q 1024",  # Idle schedulers would spin.
        ],
        "Volumes": {"/var/lib/rabbitmq": {}},
        "ExposedPorts": {"5672/tcp": {}},
    },
    "rabbitmq",
    ("var/lib/rabbitmq", "var/lib/rabbitmq/mnesia", "var/log/rabbitmq", "etc/rabbitmq"),
    'exec gosu rabbitmq env HOME=/var/lib/rabbitmq "$@"',
)
#: The base of ``examples/shop/app``, with the packages that its Dockerfile would install.
DJANGO = Image("debian:12-slim", "gunicorn python3-django python3-psycopg2 python3-redis python3-rq")
NODE = Image("node:18", "nodejs node-pg")


def load(client: docker.APIClient, *images: Image) -> None:
    """Give images to an engine, and close the client."""
    with closing(client):
        for image in images:
            with archive(image).open("rb") as file:
                answers = list(client.load_image(file))
            assert not any("error" in answer for answer in answers), answers


def archive(image: Image) -> Path:
    """The image as ``docker save`` writes it; it is kept between runs."""
    base = base_images.archive_path(image.packages.split())
    target = base.with_suffix(f".{hashlib.sha256(repr((image, _LEFT_OUT)).encode()).hexdigest()[:16]}.tar")
    target.parent.mkdir(parents=True, exist_ok=True)
    with base.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not target.exists():
            with tempfile.NamedTemporaryFile() as layer:
                _write_layer(image, layer)
                layer.flush()
                _write_image(image, Path(layer.name), target.with_suffix(".new"))
            target.with_suffix(".new").rename(target)
    return target


def _base(image: Image) -> Path:
    """The files of an image's packages.  Another release of Debian would have other versions of the servers."""
    if runs_on(_SUITE):
        return base_images.archive(image.packages.split())
    with tempfile.TemporaryDirectory() as lists:
        return base_images.archive(image.packages.split(), apt_options(Path(lists), _SUITE))


def _write_layer(image: Image, file: IO[bytes]) -> None:
    accounts = {
        "./etc/passwd": f"{image.user}:x:{_OWNER}:{_OWNER}::/:/bin/sh\n",
        "./etc/group": f"{image.user}:x:{_OWNER}:\n",
    }
    with tarfile.open(_base(image)) as base, tarfile.open(None, "w", file) as layer:
        for member in base:
            content = base.extractfile(member) if member.isfile() else None
            is_replaced = member.linkname.endswith("pg_wrapper") or member.name.removeprefix("./") in image.folders
            if content and member.name in accounts:
                _add(layer, member.name, content.read().decode() + accounts[member.name])
            elif not is_replaced and not any(fnmatch(member.name, pattern) for pattern in _LEFT_OUT):
                layer.addfile(member, content)
        for name in image.folders:
            folder = tarfile.TarInfo(name)
            folder.type, folder.mode, folder.uid, folder.gid = tarfile.DIRTYPE, 0o755, _OWNER, _OWNER
            layer.addfile(folder)
        _add(layer, "usr/bin/docker-entrypoint.sh", f"#!/bin/sh -e\n{image.entrypoint}", 0o755)


def _write_image(image: Image, layer: Path, target: Path) -> None:
    with layer.open("rb") as file:
        digest = hashlib.file_digest(file, "sha256").hexdigest()
    config = {
        "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
        "os": "linux",
        "created": "2024-01-01T00:00:00Z",
        "config": {"Env": [_PATH], "Entrypoint": ["docker-entrypoint.sh"]} | image.config,
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
        "history": [{"created": "2024-01-01T00:00:00Z"}],
    }
    manifest = {"Config": "config.json", "RepoTags": [image.name, f"localhost/{image.name}"], "Layers": ["layer.tar"]}
    with tarfile.open(target, "w") as saved:
        saved.add(layer, "layer.tar")
        _add(saved, "config.json", json.dumps(config))
        _add(saved, "manifest.json", json.dumps([manifest]))


def _add(tar: tarfile.TarFile, name: str, text: str, mode: int = 0o644) -> None:
    member = tarfile.TarInfo(name)
    member.size, member.mode = len(text.encode()), mode
    tar.addfile(member, io.BytesIO(text.encode()))
