"""PostgreSQL keeps its key and its port private, gets a staging copy, and returns to plain Compose with its data."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator

import pytest

from ... import docker_compose
from ...waiting import wait_until
from ..cluster import argosy_command
from ..network.site import Site, missing
from .billing import app, sql
from .data.backups import site_with
from .project import Project
from .stock_images import POSTGRES

pytestmark = [pytest.mark.timeout(1200), pytest.mark.skipif(bool(missing()), reason=missing())]

ACCESS = "stat -c %a:%u"
REQUEST = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=db -keyout server.key -out server.crt"


def checkout(site: Site, name: str, **variables: str) -> Project:
    """Return the project with a key that only its owner can read, as a CI job writes it."""
    project = Project(site, "tickets", name, **variables)
    (project.folder / "certs").mkdir()
    subprocess.run(REQUEST.split(), cwd=project.folder / "certs", check=True, capture_output=True)
    return project


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Project]:
    with site_with(tmp_path_factory.mktemp("own"), POSTGRES, agents=0) as site:
        project = checkout(site, "shop")
        os.chown(project.folder / "certs/server.key", 999, 999)
        project.deploy()
        sql(site, "shop", "create table tickets as select 'first' as title")
        yield project


def test_keys_and_ports_stay_private(shop: Project) -> None:
    assert sql(shop.site, "shop", "show ssl") == "on"
    modes = shop.read("db", f"{ACCESS} /certs/server.key /run/secrets/key /certs/server.crt")
    assert modes.split() == ["600:999", "600:999", "644:0"]
    assert shop.read("signer", f"{ACCESS} /single.key /run/secrets/key").split() == ["600:1234", "600:1234"]
    machine, container = shop.site.container("shop-db")
    assert machine.ok("docker", "port", container).strip() == "5432/tcp -> 127.0.0.1:8200"


def test_staging_is_refused_the_live_volume_and_is_refreshed_from_backups(shop: Project) -> None:
    site = shop.site
    repository = str(site.folder / "repository")
    staging = checkout(site, "staging", PORT="8201")
    override = staging.folder / "compose.override.yaml"
    override.write_text("volumes: {pgdata: {name: shop.pgdata}}")
    assert "beside shop-db.service of the application shop" in staging.run(1, "deploy")
    override.unlink()
    staging.deploy()
    assert staging.read("db", f"{ACCESS} /certs/server.key") == "600:999"

    shop.run(0, "backup", repository)
    rows = site.json("volume", "backups", "shop.pgdata", repository)
    snapshot = [row["snapshot"] for row in rows if row["volume"] == "shop.pgdata"][-1]
    site.ok("--timeout=600", "volume", "restore", "staging.pgdata", repository, "--snapshot", snapshot)
    assert staging.read("db", "psql -qtAU postgres -c 'delete from tickets returning title'") == "first"
    assert sql(site, "shop", "select title from tickets") == "first"
    assert "nothing to change" in staging.run(0, "plan")


def test_plain_compose_goes_on_with_the_current_data(shop: Project) -> None:
    site = shop.site
    sql(site, "shop", "create table latest as select 'last' as title")
    app(site, "stop", "shop")
    argosy = f"{argosy_command()} --context {site.folder}/h1/context.toml --timeout 600"
    compose = f"{docker_compose.program()} --project-directory {shop.folder}"
    archive = site.folder / "pgdata.tar"
    site.client.ok("sh", "-c", f"{argosy} app cp shop db:/var/lib/postgresql/data - > {archive}")
    site[1].ok("sh", "-c", f"{compose} create")
    site[1].ok("sh", "-c", f"docker cp - shop-db-1:/var/lib/postgresql < {archive}")
    owner = site[1].ok("sh", "-c", f"{ACCESS} $(docker volume inspect -f {{{{.Mountpoint}}}} shop_pgdata)/PG_VERSION")
    assert owner.strip() == "600:999"
    site[1].ok("sh", "-c", f"{compose} up --detach")
    app(site, "remove", "shop")
    query = f"{compose} exec -T db psql -qtAU postgres -c 'select title from latest'"
    wait_until("the data", lambda: site[1].run("sh", "-c", query).stdout.strip() == "last")
    assert site[1].ok("docker", "port", "shop-db-1").strip() == "5432/tcp -> 127.0.0.1:8200"
