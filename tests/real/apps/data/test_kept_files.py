"""The files that a service writes outside its volumes outlast its restarts on a real machine, as under Compose."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ....waiting import wait_until
from ...network.site import Site, missing
from ..project import Project
from .backups import site_with

pytestmark = [pytest.mark.timeout(1200), pytest.mark.skipif(bool(missing()), reason=missing())]

#: The services that nothing gives a new container.
ORDINARY = ("plain", "owner", "guest")


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with site_with(tmp_path_factory.mktemp("kept"), voters=1, agents=0) as site:
        site.ok("kv", "put", "/config/db", "db.example:5432")
        yield site


@pytest.fixture(scope="module")
def project(site: Site) -> Project:
    project = Project(site, "scribbler")
    project.deploy()
    for service in (*ORDINARY, "keyed", "locking", "checked"):
        project.read(service, "echo written > /tmp/note")
    return project


def note_of(project: Project, service: str) -> str:
    return project.read(service, "cat /tmp/note || true")


def assert_works_with_its_files(project: Project) -> None:
    assert [note_of(project, service) for service in ORDINARY] == ["written"] * len(ORDINARY)
    assert project.read("plain", "cat /etc/motd /run/secrets/password").split() == ["greeting", "hidden"]
    assert project.read("guest", "wget -qO- http://plain/note http://127.0.0.1/note").split() == ["written"] * 2
    published = f"http://{project.site[1].address}:8080/note"
    assert project.site.client.ok("curl", "-s", "--noproxy", "*", published).strip() == "written"


def crash(project: Project, service: str) -> None:
    """Kill a service's container, and wait until the service runs again."""
    machine, container = project.site.container(f"{project.name}-{service}")
    project.read(service, "touch /dev/shm/before")
    machine.ok("docker", "kill", container)
    project.read(service, "test ! -e /dev/shm/before")


def test_a_crash_keeps_the_files_and_repeats_no_output(project: Project) -> None:
    crash(project, "plain")
    crash(project, "keyed")
    assert_works_with_its_files(project)
    assert note_of(project, "keyed") == "written"
    assert "db.example" in project.read("keyed", "wget -qO- $ARGOSY_ENDPOINT/v2/keys/config/db")
    wait_until("the output of both runs", lambda: project.run(0, "logs", "plain").count("started") == 2)


def test_a_container_that_cannot_start_with_its_files_is_replaced(project: Project) -> None:
    machine, container = project.site.container("scribbler-locking")
    machine.ok("docker", "kill", container)
    project.read("locking", "test ! -e /tmp/note")
    project.await_log("locking", "its last 5 starts have failed")


def test_healing_replaces_the_container(project: Project) -> None:
    project.read("checked", "touch /tmp/broken")
    project.read("checked", "test ! -e /tmp/note")


def test_a_restart_and_a_stop_keep_the_files_unless_the_token_is_needed(project: Project) -> None:
    machine, container = project.site.container("scribbler-plain")
    project.run(0, "restart")
    assert_works_with_its_files(project)
    assert note_of(project, "keyed") == ""
    project.run(0, "stop")
    assert project.containers() == {}
    sources = machine.ok("docker", "inspect", "--format={{range .Mounts}}{{println .Source}}{{end}}", container)
    (resolv_conf,) = (source for source in sources.split() if source.endswith("/resolv.conf"))
    wait_until("the container is barred", lambda: machine.run("test", "-e", resolv_conf).returncode)
    assert machine.run("docker", "start", container).returncode != 0
    project.run(0, "start")
    assert_works_with_its_files(project)


def test_a_power_cut_keeps_the_files_unless_they_would_keep_a_service_down(project: Project) -> None:
    for service in ("once", "twice"):
        project.read(service, "test -d /tmp/lock && echo written > /tmp/note")
    project.site[1].ok("sync")
    project.site.cut_power(1)
    project.site.power_on(1)
    assert_works_with_its_files(project)
    for service in ("once", "twice"):
        project.read(service, "test ! -e /tmp/note")
        project.await_log(service, "it has failed to start with the files of an earlier run")


def test_a_change_replaces_the_container_and_a_removal_leaves_none(project: Project) -> None:
    project.deploy(EDITION="2")
    assert (note_of(project, "plain"), note_of(project, "owner")) == ("", "written")
    project.run(0, "stop")
    project.run(0, "remove", "--yes")
    wait_until("no container", lambda: not project.site[1].ok("docker", "ps", "--all", "--quiet").strip())
