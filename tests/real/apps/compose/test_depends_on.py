"""PostgreSQL, its migration and a single web server on one machine: each restarts without disturbing the others."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from functools import partial

import pytest

from .... import docker_compose
from ....waiting import wait_until
from ...network import clients, images
from ...network.site import missing, running_site
from .. import stock_images
from ..project import Project

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

MIGRATIONS = "PGPASSWORD=journal psql -h 127.0.0.1 -U postgres -Atc 'select count(*) from runs'"


@pytest.fixture(scope="module")
def journal(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Project]:
    docker_compose.program()
    with running_site(tmp_path_factory.mktemp("journal"), 1, 0) as site:
        with closing(site[1].engine()) as engine:
            stock_images.load(engine, stock_images.POSTGRES)
        site.ok("--timeout", "150", "ingress", "enable")
        project = Project(site, "journal", WEB_IMAGE=images.MUSL)
        project.deploy()
        yield project


def test_the_database_restarts_alone_and_the_doctor_misses_it(journal: Project) -> None:
    site, web = journal.site, journal.containers()["web"]
    site.ok("--timeout", "150", "unit", "stop", "journal-db")
    assert "argosy unit start journal-db.service" in site.argosy("doctor").stdout
    for verb in ("start", "restart"):
        site.ok("--timeout", "150", "unit", verb, "journal-db")
    assert (journal.containers()["web"], journal.read("db", MIGRATIONS)) == (web, "1")


def test_no_post_fails_while_a_version_that_crashes_is_rolled_back(journal: Project) -> None:
    site = journal.site
    with clients.Steady(partial(clients.connect, site.client.process, site[1].address, "journal.test"), 2) as load:
        load.await_more(5)
        journal.run(1, "deploy", START="exit 3")
        load.await_more(5)
    assert not load.failures


def test_a_power_cut_does_not_repeat_the_migration(journal: Project) -> None:
    before = journal.run(0, "logs", "migrate")
    journal.site.cut_power(1)
    journal.site.power_on(1)
    wait_until("both services", lambda: {"db", "web"} <= journal.containers().keys())
    wait_until("the application", lambda: journal.status()["healthy"] == 3)
    journal.site.ok("--timeout", "150", "unit", "restart", "journal-web")
    assert journal.read("db", MIGRATIONS) == "1"
    assert journal.run(0, "logs", "migrate") == before
