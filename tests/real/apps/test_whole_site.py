"""With Docker, nginx, Django and PostgreSQL: what the visitors of a whole site get while its services are replaced."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from itertools import groupby

import pytest

from argosy_core.rules.deploy.replacement import CALM_S
from argosy_core.rules.ingress.proxy import HOLD_S

from ...waiting import PATIENCE_S, wait_until
from ..network import clients
from ..network.site import missing, running_site
from . import stock_images
from .project import RELEASE_S, Project

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing())
_IMAGES = (stock_images.NGINX, stock_images.DJANGO, stock_images.POSTGRES, stock_images.REDIS)


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    with running_site(tmp_path_factory.mktemp("gallery"), voters=1, agents=0) as site:
        stock_images.load(site[1].engine(), *_IMAGES)
        site.ok("--timeout", "150", "ingress", "enable")
        project = Project(site, "gallery")
        project.deploy()
        wait_until("the site", lambda: visit(project, "/read"))
        yield project


def connect(project, seconds=PATIENCE_S):
    return clients.connect(project.site.client.process, project.site[1].address, "gallery.test", seconds=seconds)


def visit(project, path, seconds=PATIENCE_S):
    with closing(connect(project, seconds)) as connection:
        return clients.post(connection, path)


def sql(project, statement):
    return project.read("db", f'psql -U postgres -Atc "{statement}"').split()


@contextmanager
def uploads_to(project, visitors=1):
    """Keep uploading. Afterwards, each acknowledged upload must have its file and exactly one row."""
    with clients.Steady(lambda: connect(project), visitors, pause_s=0.5, path="/upload") as steady:
        steady.await_more(1)
        yield steady
        wait_until("another answer", lambda known=len(steady.answers): len(steady.answers) > known)
    names = {answer.split()[1] for answer in steady.answers}
    rows = sql(project, "select name from pictures")
    assert names <= set(rows) and len(rows) == len(set(rows))
    assert names <= set(project.read("web", "ls /uploads").split())


def editions(steady):
    return [edition for edition, _ in groupby(answer.split()[0] for answer in steady.answers)]


def test_visitors_wait_for_a_long_migration_as_long_as_the_route_says(project) -> None:
    project.deploy(ROUTE_OPTIONS=",hold=4min")
    with clients.Steady(lambda: connect(project, RELEASE_S), 2, pause_s=0.5, path="/read") as steady:
        output = project.deploy(MIGRATION=f"select pg_sleep({HOLD_S + 5})")
        steady.await_more(2)
    assert not steady.failures and "had to wait" in output and "hold=" not in output, output

    project.deploy(ROUTE_OPTIONS=",hold=3s")
    with clients.Steady(lambda: connect(project, RELEASE_S), 2, pause_s=0.5, path="/read") as steady:
        output = project.deploy(MIGRATION="select pg_sleep(10)")
    assert steady.failures and "were refused" in output and "hold=" in output, output


def test_an_upload_keeps_its_database_as_long_as_the_route_says(project) -> None:
    def restart_during_upload(seconds):
        reply = threads.submit(visit, project, f"/slow-upload?seconds={seconds}", RELEASE_S)
        project.read("web", "test -e /uploads/slow")
        return reply, project.run(0, "restart", "db")

    with ThreadPoolExecutor() as threads:
        project.deploy(ROUTE_OPTIONS=",finish=2min", MIGRATION="select 1")
        with clients.Steady(lambda: connect(project, RELEASE_S), 2, pause_s=0.5, path="/read") as steady:
            reply, output = restart_during_upload(HOLD_S + 5)
            assert reply.done() and reply.result()
            steady.await_more(2)
        assert not steady.failures and "finish=" not in output and "refused" not in output, output

        project.deploy(ROUTE_OPTIONS="")
        _, output = restart_during_upload(HOLD_S + 5)
        assert "finish=" in output, output


def test_no_request_fails_in_a_release_of_any_service(project) -> None:
    with uploads_to(project) as steady:
        output = project.deploy(EDITION="second")
        assert "web stops first" in output and "refused" not in output, output
        project.deploy(NGINX_EDITION="second")
        project.deploy(DB_EDITION="second")
    assert not steady.failures
    assert editions(steady) == ["first", "second"]


def test_a_release_that_crashes_is_rolled_back_while_visitors_wait(project) -> None:
    calm_at = time.monotonic() + CALM_S
    wait_until("the other services to have run for a while", lambda: time.monotonic() > calm_at, CALM_S + PATIENCE_S)
    with uploads_to(project) as steady:
        output = project.run(1, "deploy", MIGRATION="select 1/0")
    assert not steady.failures, output
    assert "division by zero" in output and "had to wait" in output


def test_a_migration_is_not_cut_off_by_the_health_check(project) -> None:
    migration = "select pg_sleep(25); create table if not exists albums (name text)"
    with uploads_to(project) as steady:
        project.deploy(MIGRATION=migration, INTERVAL="2s", ORDER="start-first")
    assert not steady.failures
    assert sql(project, "select count(*) from albums") == ["0"]
    project.variables.pop("INTERVAL")


def test_the_old_version_is_stopped_if_a_migration_waits_for_its_lock(project) -> None:
    visit(project, "/forget")
    with uploads_to(project, visitors=4):
        project.deploy(MIGRATION="alter table pictures add if not exists title text", ORDER="start-first")
    assert sql(project, "select count(title) from pictures") == ["0"]


def test_a_version_that_passes_its_check_on_another_port_gets_no_visitors(project) -> None:
    with uploads_to(project) as steady:
        output = project.run(1, "deploy", EDITION="elsewhere", PORT="9000", ORDER="start-first")
    assert not steady.failures and "elsewhere" not in editions(steady)
    assert "nothing listens at port 8000, but at 9000" in output


def test_visitors_wait_for_a_cache_that_loads_its_data_behind_an_open_port(project) -> None:
    project.read("cache", "redis-cli debug populate 1000000 && redis-cli save")
    with clients.Steady(lambda: connect(project), 2, pause_s=0.2, path="/cached") as steady:
        project.deploy(CACHE_EDITION="second")
        steady.await_more(3)
    assert not steady.failures


def test_visitors_wait_while_gunicorn_listens_and_its_workers_cannot_boot(project) -> None:
    project.deploy(CHECK="NONE", ORDER="stop-first", MIGRATION="select 1")
    calm_at = time.monotonic() + CALM_S
    wait_until("the other services to have run for a while", lambda: time.monotonic() > calm_at, CALM_S + PATIENCE_S)
    with uploads_to(project) as steady:
        output = project.run(1, "deploy", EDITION="broken")
    assert not steady.failures, output
