"""Patroni runs PostgreSQL with the store as its etcd, with its default settings."""

from __future__ import annotations

from pathlib import Path

import pytest

from ..network.site import missing
from .data.backups import site_with
from .project import Project
from .stock_images import PATRONI

pytestmark = [pytest.mark.timeout(1200), pytest.mark.skipif(bool(missing()), reason=missing())]


def sql(project: Project, service: str, statement: str) -> str:
    """Repeat a statement until it succeeds, and return its rows."""
    return project.read(service, f"psql -h localhost -qAtc '{statement}'")


def test_the_replica_takes_over_after_a_power_cut_with_either_api(tmp_path: Path) -> None:
    """The primary's requests pass through an agent, and the replica's go straight to a voter."""
    with site_with(tmp_path, PATRONI) as site:
        projects = [
            Project(site, "patroni", api.lower(), API=api, FIRST="h2", SECOND="h1") for api in ("ETCD", "ETCD3")
        ]
        for project in projects:
            project.deploy()
            sql(project, "first", "create table orders as select 1 as number")
        for project in projects:
            assert sql(project, "second", "select number, pg_is_in_recovery() from orders") == "1|t"

        site.cut_power(2)

        for project in projects:
            sql(project, "second", "insert into orders values (2)")
            assert sql(project, "second", "select sum(number) from orders") == "3"
            assert site.ok("kv", "get", f"/service/{project.variables['API']}/leader").strip() == "second"
