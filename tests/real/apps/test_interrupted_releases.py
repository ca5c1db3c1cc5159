"""With Docker, PostgreSQL and Node: an upgrade of Argosy, and then a drain, in the middle of releases.

The voter h1 has the database, and is upgraded first. The tests are the steps of one story.
"""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from argosy_core.rules.version import VERSION

from ...previous import install_previous
from ...waiting import wait_until
from ..network import clients
from ..network.site import missing, running_site
from . import stock_images
from .project import RELEASE_S
from .starts import NODE, Case, deploy_old, deploy_servers

pytestmark = [pytest.mark.timeout(1800), pytest.mark.skipif(bool(missing()), reason=missing())]
#: The previous version takes each of these starts for a migration, and lets it pass its deadline.
_BEGUN = {"statement": Case(NODE, "statement_until_told"), "exchange": Case(NODE, "exchange_until_told")}


@pytest.fixture(scope="module")
def previous(tmp_path_factory):
    """While this patch lasts, hosts and commands are of the previous version."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(install_previous(tmp_path_factory.mktemp("previous"))))
        yield patch


@pytest.fixture(scope="module")
def site(previous, tmp_path_factory):
    with running_site(tmp_path_factory.mktemp("interrupted"), voters=1, agents=1) as site:
        site.ok("--timeout", "150", "ingress", "enable")
        site.ok("machine", "drain", "h2")
        stock_images.load(site[2].engine(), NODE)
        deploy_servers(site)
        execute(site, "create table told ()")
        yield site


def execute(site, statement):
    done = site.inside("servers-db", "psql", "-U", "postgres", "-Atc", statement)
    assert not done.returncode, done.stderr
    return done.stdout.strip()


def upgrade(site, number):
    site.kill(number)
    site.start(number)
    upgraded = (f"h{number}", VERSION, "ready")
    rows = partial(site.rows, "machine", "list")
    wait_until("the upgrade", lambda: upgraded in [(row["name"], row["version"], row["state"]) for row in rows()])


def await_status(project, text):
    def status():
        with project.start("status") as command:
            return command.communicate()[0]

    wait_until(f"'{text}' in the status of {project.name}", lambda: text in status(), RELEASE_S)


def ending(project):
    """Wait for the end of the second release, and return its state."""

    def state():
        [row] = (row for row in json.loads(project.run(0, "releases", "--json")) if row["release"] == 2)
        return row["state"] in ("current", "failed") and row["state"]

    return wait_until(f"the end of the release of {project.name}", state, RELEASE_S)


def test_releases_that_the_previous_version_has_begun_end_after_the_upgrade(site, previous):
    with ThreadPoolExecutor(len(_BEGUN)) as threads:
        projects = dict(zip(_BEGUN, threads.map(partial(deploy_old, site), _BEGUN, _BEGUN.values()), strict=True))
    for project in projects.values():
        project.deploy("--no-block")
    for project in projects.values():
        await_status(project, "still at work")
    previous.undo()
    upgrade(site, 1)
    execute(site, "insert into told default values")
    assert {name: ending(project) for name, project in projects.items()} == dict.fromkeys(projects, "current")
    for project in projects.values():
        assert project.read("web", "echo $VERSION") == "new"


def test_a_migration_on_a_machine_of_the_previous_version_is_freed_from_its_lock(site):
    """That version takes a notice from a database on another machine for the answer, so this migration gets none."""
    site.ok("machine", "undrain", "h2")
    case = Case(NODE, "alteration_without_notice", "forgotten_transaction", 300, "start-first")
    project = deploy_old(site, "lock", case)
    assert project.machines() == {"web": "h2"}
    connect = partial(clients.connect, site.client.process, site[1].address, "lock.test")
    with clients.Steady(connect, 8, pause_s=0.5):
        assert "kept waiting for its database" in project.deploy()
    project.run(0, "remove")


def test_a_drain_waits_for_a_migration(site):
    upgrade(site, 2)
    execute(site, "delete from told")
    project = deploy_old(site, "moving", Case(NODE, "statement_until_told", has_volume=False))
    assert project.machines() == {"web": "h2"}
    project.deploy("--no-block")
    await_status(project, "still at work")
    migrating = project.containers()
    waiting = site.argosy("--timeout", "15", "machine", "drain", "h2")
    assert "the start of moving-web.service, which is at work on data" in waiting.stdout + waiting.stderr
    assert project.containers() == migrating
    execute(site, "insert into told default values")
    assert ending(project) == "current"
    wait_until("the move", lambda: project.machines() == {"web": "h1"}, RELEASE_S)
