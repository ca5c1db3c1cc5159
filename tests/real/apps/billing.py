"""The project ``billing``, and what the tests of clones ask of it."""

from __future__ import annotations

from ..network.site import Site
from .project import RELEASE_S, Project

#: Inserts numbered rows until the file /tmp/stop exists.
_WRITER = """until [ -e /tmp/stop ]; do echo "insert into invoices values (default, 'many');"; sleep 0.05; done | psql -qU postgres"""


def app(site: Site, *words: str, status: int = 0) -> str:
    """All that ``argosy app`` prints."""
    done = site.argosy(f"--timeout={RELEASE_S}", "app", *words)
    assert done.returncode == status, done.stderr + done.stdout
    return (done.stderr + done.stdout).strip()


def sql(site: Site, name: str, query: str) -> str:
    return app(site, "exec", name, "db", "psql", "-qtAU", "postgres", "-c", query)


def deploy(site: Site, **variables: str) -> Project:
    site.client.start_engine()
    billing = Project(site, "billing", DB_PASSWORD="made-up-password", **variables)
    billing.deploy()
    sql(site, "billing", "insert into invoices values (default, 'first')")
    billing.read("web", "printf up > /uploads/file; printf loaded > /archive/file")
    return billing


def clone_under_load(billing: Project) -> str:
    """Make the clone ``trial`` while rows are inserted, check its data, and destroy that; returns the output."""
    site = billing.site
    machine, container = site.container("billing-db")
    machine.ok("docker", "exec", "--detach", container, "sh", "-c", _WRITER)
    before = int(sql(site, "billing", "select count(*) from invoices"))
    output = app(site, "clone", "billing", "trial")
    billing.read("db", "touch /tmp/stop")
    count, last = map(int, sql(site, "trial", "select count(*), max(id) from invoices").split("|"))
    assert before <= count == last
    assert (
        app(site, "exec", "trial", "web", "sh", "-c", "cat /motto /uploads/file /archive/file; rm /*/file")
        == "shippeduploaded"
    )
    sql(site, "trial", "delete from invoices")
    assert int(sql(site, "billing", f"select count(*) from invoices where id <= {count}")) == count
    assert site.container("billing-db")[1] == container
    return output


def remove_clone(billing: Project, name: str) -> None:
    """Remove a clone, and check that exactly its things are gone."""
    site = billing.site
    app(site, "remove", name)
    assert {row["volume"] for row in site.json("volume", "list")} == {
        "billing.rows",
        "billing.uploads",
        "company-archive",
    }
    secrets = site.ok("secret", "list")
    assert "billing." in secrets and name not in secrets
    for machine in site.machines.values():
        assert name not in machine.ok("sh", "-c", "docker volume ls; docker ps --all --format '{{.Names}}'")
    assert billing.read("web", "cat /motto /uploads/file /archive/file") == "shippeduploaded"
