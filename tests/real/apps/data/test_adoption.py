"""A project that Docker Compose has run on one of three machines is taken over with each kind of its data."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from contextlib import closing

import pytest

from .... import docker_compose
from ....waiting import wait_until
from ...network.site import Site, missing, running_site
from .. import stock_images
from ..project import Project

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

PSQL = "PGPASSWORD=made-up psql -h 127.0.0.1 -U postgres -Atc"
FILES = "/photos/f /books/f /kept/f /inbox/f /bound/f"
ODD_FILES = "cd /kept; ln f hard; ln -s /etc/passwd link; mkfifo pipe; chown 12:34 . f; chmod 2750 ."
ATTRIBUTES = "stat -c '%N %u:%g %a %h %F' /kept /kept/*"


@pytest.fixture
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    docker_compose.program()
    with running_site(tmp_path_factory.mktemp("adoption"), 1, 2) as made:
        for machine in made.machines.values():
            with closing(machine.engine()) as client:
                stock_images.load(client, stock_images.POSTGRES, stock_images.REDIS)
        yield made


def test_a_stopped_project_is_taken_over_with_all_its_data(site: Site) -> None:
    project = Project(site, "office")

    def on_h3(*words: str) -> str:
        done = site[3].run(*words)
        if done.returncode:
            raise OSError(done.stderr)
        return done.stdout.strip()

    def compose(*words: str) -> str:
        return on_h3(str(docker_compose.program()), "--project-directory", str(project.folder), *words)

    def inside(service: str, script: str) -> str:
        return wait_until(script, lambda: compose("exec", "-T", service, "sh", "-ec", script))

    assert "the external volume photos was found on no machine" in project.run(1, "deploy")
    on_h3("docker", "volume", "create", "photos")
    on_h3("mkdir", "/etc/bound")
    compose("--profile=extra", "up", "--detach")
    inside("db", f"{PSQL} 'create table t as select generate_series(1, 1000)'")
    inside("queue", "redis-cli set job waiting")
    attributes = inside("files", f"echo kept | tee {FILES} > /dev/null; {ODD_FILES}; {ATTRIBUTES}")
    inside("files", "head -c 9437184 /dev/zero > /inbox/large; echo done")

    refusal = project.run(1, "deploy")
    assert "the container office-db-1 uses Compose's volume office_rows on h3" in refusal
    for used in ("the volume photos", "/etc/office", "/etc/bound", project.folder / "inbox"):
        assert f"the container office-files-1 uses {used} on h3" in refusal
    compose("stop")
    assert "docker update --restart=always office-files-1" in project.run(1, "plan")
    checkout = site.folder / "workstation/office"
    (checkout / "inbox").mkdir(parents=True)
    (checkout / "inbox/.gitkeep").touch()
    elsewhere = str(shutil.copy(project.folder / "compose.yaml", checkout))
    assert "office.inbox-dir would start without the data" in project.run(1, "deploy", "--file", elsewhere)
    assert not site.json("volume", "list")

    assert "was rolled back" in project.run(1, "deploy", FILES="exit 1", RESTART="no")
    assert on_h3("docker", "inspect", "--format={{.HostConfig.RestartPolicy.Name}}", "office-files-1") == "no"
    compose("start", "db")
    inside("db", f"{PSQL} 'insert into t values (0)'")
    compose("stop")
    (project.folder / "inbox/later").touch()
    outdated = re.findall(r"has changed since it was copied into (\S+)\.", project.run(1, "deploy"))
    assert sorted(outdated) == ["office.inbox-dir", "office.rows"]
    for volume in outdated:
        site.ok("volume", "forget", volume)
        on_h3("docker", "volume", "rm", volume)

    assert "no unit gets the data in Compose's volume office_state on h3" in project.deploy()
    assert set(project.machines().values()) == {"h3"}
    assert project.read("db", f"{PSQL} 'select count(*) from t'") == "1001"
    assert project.read("files", f"cat {FILES} /inbox/later && wc -c < /inbox/large").split() == ["kept"] * 5 + [
        "9437184"
    ]
    assert project.read("files", ATTRIBUTES) == attributes
    assert project.read("queue", "redis-cli get job") == "waiting"
    assert "nothing to change" in project.deploy()

    project.run(0, "remove", "--volumes")
    compose("start")
    assert inside("db", f"{PSQL} 'select count(*) from t'") == "1001"
    assert inside("files", f"cat {FILES}").split() == ["kept"] * 5
