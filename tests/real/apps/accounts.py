"""A web server with PostgreSQL and a migration job on one machine, and a registry whose tags can be moved."""

from __future__ import annotations

import io
import json
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from ... import conda
from ..network.site import Site
from ..registry import Layer, Registry
from . import stock_images
from .project import RELEASE_S, Project
from .stock_images import POSTGRES
from .unchecked import site_with_registry

USERS = 100_000
#: The user's own check.
TEST = ("--test", "web", "psql -Atc 'SELECT count(*) > 1000 FROM users' | grep -x t")
_SCHEMA = "CREATE TABLE IF NOT EXISTS users (id int PRIMARY KEY, email text, phone text)"
#: One address occurs twice, and one user has no phone.
_ROWS = (
    f"INSERT INTO users SELECT n, 'user' || n % {USERS - 1} || '@example.com', nullif('+1 555 ' || n, '+1 555 7') "
    f"FROM generate_series(1, {USERS}) n"
)
_PAGE = """#!/bin/sh
printf 'Content-Type: text/plain\\r\\n\\r\\n'
psql -Atc "SELECT 'users=' || count(email) FROM users WHERE id < 100"
"""


def _layer(files: dict[str, str]) -> Layer:
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        for name, text in files.items():
            member = tarfile.TarInfo(name)
            member.size, member.mode = len(text.encode()), 0o755
            tar.addfile(member, io.BytesIO(text.encode()))
    return Layer(data.getvalue())


class Accounts:
    """The application, with its rows and a first backup.  Each image has its own number in ``/version``."""

    def __init__(self, site: Site, registry: Registry) -> None:
        self.registry, self.repository, self.version = registry, site.folder / "repository", 0
        with tarfile.open(stock_images.archive(POSTGRES)) as saved:
            self._base = Layer(saved.extractfile("layer.tar").read())
        self.publish_database()
        self.publish_app()
        self.project = Project(site, "accounts", "shop", REGISTRY=registry.host)
        self.project.deploy()
        self.sql(_ROWS)
        self.project.run(0, "backup", str(self.repository))

    def publish_app(self, job: str = "", at_start: str = "", server: str = "httpd -f -h /app") -> None:
        """Move the application's tag.  ``job`` and ``at_start``: migrations."""
        files = {
            "app/migrate": f'psql -qc "{_SCHEMA}; {job}"',
            "app/serve": f'psql -qc "{at_start};"\nexec {server}',
            "app/cgi-bin/users": _PAGE,
        }
        self._publish("app:stable", [_layer(files)], {"Env": POSTGRES.config["Env"][:1]})

    def publish_database(self, major: int = 15, **variables: str) -> None:
        """Move the database's tag.  Other versions than Debian's come from conda-forge."""
        env, layers = dict(one.split("=") for one in POSTGRES.config["Env"]) | {"PG_MAJOR": str(major)} | variables, []
        if major != 15:
            data, prefix = (
                io.BytesIO(),
                conda.program(f"postgresql{major}", f"postgresql={major}", "postgres").parents[1],
            )
            with tarfile.open(fileobj=data, mode="w") as tar:
                for folder in ("bin", "lib", "share"):
                    tar.add(prefix.resolve() / folder)  # its programs have that path built in
            layers, env["PATH"] = [Layer(data.getvalue())], f"{prefix.resolve()}/bin:{env['PATH']}"
        own = {"Env": [f"{name}={value}" for name, value in env.items()], "Entrypoint": ["docker-entrypoint.sh"]}
        self._publish("postgres:latest", layers, POSTGRES.config | own)

    def _publish(self, image: str, layers: list[Layer], settings: dict[str, object]) -> None:
        self.version += 1
        self.registry.publish(image, [self._base, *layers, _layer({"version": str(self.version)})], settings)

    def sql(self, statement: str) -> str:
        return self.project.read("db", f'psql -U postgres -Atc "{statement}"')

    def state(self) -> tuple[object, ...]:
        """Production's releases, containers, schema and rows."""
        dump = self.project.read("db", "pg_dump -U postgres >/tmp/dump && grep -v restrict /tmp/dump | md5sum")
        return self.project.status()["releases"], self.project.containers(), dump

    def runs_newest(self) -> bool:
        """Whether production runs the image that was published last."""
        return str(self.version) in {self.project.read(service, "cat /version") for service in ("db", "web")}

    def rehearsal(self, verb: str, *options: str) -> dict[str, Any]:
        """The run of ``app update`` or ``app backup --verify``, with the user's check."""
        output, errors = self.project.start(verb, *options, *TEST, "--json").communicate(timeout=2 * RELEASE_S)
        assert output, errors
        return dict(json.loads(output))


@contextmanager
def running_accounts(folder: Path) -> Iterator[Accounts]:
    with site_with_registry(folder) as (site, registry):
        yield Accounts(site, registry)
