"""The Compose projects of a journey: a shop, and a neighbour that must not notice what happens to it."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from argosy.cli.apps.projects import compose

from ... import docker_compose

APP = "shop"
#: Its name begins with the shop's, to catch code that selects by prefix.
NEIGHBOUR = "shop2"
#: The names between which the web server is renamed.
WEB_NAMES = ("web", "front")
#: The port that the web server publishes unless it has a route.
PORT = 8080
#: The port that the database publishes in an awkward file.
DATABASE_PORT = 5432
#: The names of routes.
HOST = "shop.test"
ADMIN_PATH = "/admin"
ADMIN = HOST + ADMIN_PATH
ALIAS = "www.test"
ROUTE_NAMES = (HOST, ADMIN, ALIAS, ALIAS + ADMIN_PATH)
#: The preview of a pull request, its name as an application, and the domain of previews.
PREVIEW = "pr-7"
PREVIEW_APP = f"{APP}--{PREVIEW}"
PREVIEW_DOMAIN = "previews.example"
#: The secret with the passwords of routes.
STAFF = "staff"
#: The mount points of the database's volume and of the web server's host path.
ROWS = "/rows"
FILES = "/files"
HOST_PATH = "/srv/shop/files"
#: The volume behind each mount point, once the host path has been adopted.
VOLUMES = {ROWS: "shop.rows", FILES: "shop.path.srv.shop.files"}
#: The image that automatic updates replace.
DATABASE = "r.test/db:1"
#: Words in a tag: the migration damages the rows and fails, or it succeeds and the web server crashes.
TEARS = "tears"
CRASHES = "crashes"

SERVER = {"restart": "always", "deploy": {"update_config": {"monitor": "1s"}}}
CHECK = {"test": ["CMD", "true"], "interval": "10s", "start_period": "10s", "start_interval": "1s"}
_IMAGE = re.compile(r"r\.test/app:[\w-]+")
_outputs: dict[tuple[object, ...], tuple[bytes, list[str]]] = {}
_find_compose = cache(compose.find_program)


def image_of(version: int, flaw: str = "") -> str:
    return f"r.test/app:{version}-{flaw or 'good'}"


def write_shop(
    folder: Path, image: str, web: str, routes: Sequence[str], is_confined: bool = False, is_awkward: bool = False
) -> None:
    """Write the shop's Compose file. It publishes the web server's port unless it has ``routes``."""
    services = {
        "db": {"image": DATABASE, "volumes": [f"rows:{ROWS}"], "healthcheck": CHECK, **SERVER},
        "migrate": {"image": image, "depends_on": ["db"]},
        "extra": {"image": image_of(0), **SERVER},
        web: {
            "image": image,
            "volumes": [f"{HOST_PATH}:{FILES}"],
            "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
            **({"x-argosy": {"route": routes}} if routes else {"ports": [f"{PORT}:80"]}),
            **SERVER,
        },
    }
    if is_awkward:
        services["db"]["ports"] = [f"0.0.0.0:{DATABASE_PORT}:{DATABASE_PORT}"]
    if is_confined:  # Only administrators may give a container a port or a path of its machine.
        services[web] |= {"ports": [], "volumes": []}
    _write(folder / APP, services)


def write_neighbour(folder: Path, is_awkward: bool = False) -> None:
    network = {"network_mode": "bridge"} if is_awkward else {}
    _write(folder / NEIGHBOUR, {"web": {"image": image_of(0), "volumes": [f"rows:{ROWS}"], **network, **SERVER}})


def _write(directory: Path, services: dict[str, Any]) -> None:
    directory.mkdir(exist_ok=True)
    (directory / "compose.yaml").write_text(json.dumps({"services": services, "volumes": {"rows": {}}}))


def cache_compose(patch: pytest.MonkeyPatch) -> None:
    """Run the real Compose only once for files that differ in nothing but their first image of the shop."""
    config = compose._Program.config

    def cached(program: Any, options: list[str], arguments: list[str], given: bytes = b"") -> tuple[bytes, list[str]]:
        text = "".join(file.read_text() for file in sorted(program.directory.glob("compose*.yaml")))
        image = next(iter(_IMAGE.findall(text)), "<image>")
        key = (program.directory.name, text.replace(image, ""), *options, *arguments, given)
        directory = str(program.directory).encode()
        if key not in _outputs:
            output, warnings = config(program, options, arguments, given)
            _outputs[key] = output.replace(image.encode(), b"<image>").replace(directory, b"<directory>"), warnings
        output, warnings = _outputs[key]
        return output.replace(b"<image>", image.encode()).replace(b"<directory>", directory), warnings

    patch.setenv("ARGOSY_COMPOSE", str(docker_compose.program()))
    patch.setattr(compose, "find_program", _find_compose)
    patch.setattr(compose._Program, "config", cached)
