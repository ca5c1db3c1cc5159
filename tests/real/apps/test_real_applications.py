"""Debian's PowerDNS, with PostgreSQL, and Fossil, with SQLite, are deployed, used, reconfigured, saved and restored."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from ...waiting import wait_until
from ..engine import BUSYBOX
from ..network.site import Site, missing
from .data.backups import site_with
from .project import Project
from .stock_images import POSTGRES, Image

_MISSING = missing()
pytestmark = [pytest.mark.timeout(900), pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

SERVERS = Image("servers:1", "pdns-backend-pgsql fossil")
SCHEMA = "/usr/share/pdns-backend-pgsql/schema/schema.pgsql.sql"
ZONES = "8081/api/v1/servers/localhost/zones"
COMMIT = """
cd /tmp; fossil clone --save-http-password http://admin:made-up@web:8080/ clone.fossil
mkdir tree; cd tree; fossil open ../clone.fossil
echo "$0" >> notes; fossil add notes; fossil commit -m "$0"
"""


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with site_with(tmp_path_factory.mktemp("applications"), POSTGRES, SERVERS, agents=0) as made:
        yield made


def fetch(site: Site, port_and_path: str, *options: str) -> str:
    """The body of an answer, as soon as the server listens."""
    url = f"http://{site[1].address}:{port_and_path}"
    return wait_until(url, lambda: site.client.run("curl", "--silent", "--noproxy", "*", *options, url).stdout)


def edit(file: Path, old: str, new: str) -> None:
    file.write_text(file.read_text().replace(old, new))


def test_powerdns_with_postgresql(site: Site) -> None:
    def add_zone(name: str, address: str, key: str) -> str:
        records = [{"name": name, "type": "A", "ttl": 60, "records": [{"content": address}]}]
        zone = json.dumps({"name": name, "kind": "Native", "nameservers": [], "rrsets": records})
        return fetch(site, ZONES, "--header", f"X-API-Key: {key}", "--json", zone)

    def look_up(name: str) -> str:
        return site.client.run(str(BUSYBOX), "nslookup", "-type=a", name, f"{site[1].address}:5353").stdout

    project = Project(site, "powerdns", API_KEY="first-key")
    project.track_files()
    (project.folder / "schema.sql").write_text(site[1].ok("docker", "run", "--rm", SERVERS.name, "cat", SCHEMA))
    project.deploy()
    assert "first.test" in add_zone("one.test.", "192.0.2.1", "first-key")
    assert "192.0.2.1" in look_up("one.test.")
    project.run(0, "backup", str(site.folder / "powerdns-backups"))

    database = project.containers()["db"]
    edit(project.folder / "config/pdns.conf", "first.test", "second.test")
    project.deploy(API_KEY="second-key")
    assert project.containers()["db"] == database
    assert "Unauthorized" in add_zone("two.test.", "192.0.2.2", "first-key")
    assert "second.test" in add_zone("two.test.", "192.0.2.2", "second-key")
    assert "192.0.2.1" in look_up("one.test.") and "192.0.2.2" in look_up("two.test.")
    project.run(0, "exec", "server", "pdnsutil", "delete-zone", "one.test")

    project.run(0, "restore")
    assert "first.test" in add_zone("three.test.", "192.0.2.3", "first-key")
    assert "192.0.2.1" in look_up("one.test.") and "REFUSED" in look_up("two.test.")
    project.run(0, "remove", "--volumes")


def test_fossil_with_sqlite(site: Site) -> None:
    def commit(line: str) -> list[str]:
        """Add a line to a file in a new clone; returns the file as the server has it then."""
        project.run(0, "run", "web", "sh", "-ec", COMMIT, line)
        return fetch(site, "8080/raw?ci=trunk&filename=notes").split()

    project, repository = Project(site, "fossil"), str(site.folder / "fossil-backups")
    project.track_files()
    (project.folder / "data").mkdir()
    project.deploy()
    assert "FirstMenu" in fetch(site, "8080/timeline")
    project.run(0, "exec", "web", "fossil", "user", "password", "admin", "made-up", "-R", "/data/code.fossil")
    assert commit("one") == ["one"]

    edit(project.folder / "config/menu", "First", "Second")
    project.deploy()
    assert "SecondMenu" in fetch(site, "8080/timeline")
    project.run(0, "backup", repository)
    assert commit("lost") == ["one", "lost"]

    project.run(0, "remove", "--volumes")
    project.run(0, "restore", repository, "--trust")
    assert "SecondMenu" in fetch(site, "8080/timeline")
    edit(project.folder / "config/menu", "Second", "Third")
    assert "replaces menu" in project.deploy(), "the restored volume knows which files are the author's"
    assert "ThirdMenu" in fetch(site, "8080/timeline")
    assert commit("two") == ["one", "two"]
