"""A service that is not root writes to the folders and files that it mounts from a checkout."""

from __future__ import annotations

import io
import os
from collections.abc import Iterator
from contextlib import closing

import pytest

from .... import docker_compose
from ...network import images
from ...network.site import ENGINE, Site, missing, running_site
from ..project import Project

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING), pytest.mark.timeout(900)]

NODE = f"FROM {images.MUSL}\nRUN echo node:x:1000:1000::/:/bin/sh > /etc/passwd; chmod 755 /www\nUSER node\n"


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """Only the machine has the image ``localhost/node:1``."""
    docker_compose.program()
    with running_site(tmp_path_factory.mktemp("owners"), 1, 0) as made:
        made.client.start_engine(ENGINE)
        with closing(made[1].engine()) as engine:
            list(engine.build(fileobj=io.BytesIO(NODE.encode()), tag="localhost/node:1", network_mode="none", rm=True))
        yield made


def give(project: Project, uid: int, gid: int) -> None:
    for path in (project.folder, *project.folder.rglob("*")):
        os.chown(path, *((70, 70) if path.name == "chosen" else (uid, gid)))


def test_services_write_to_a_checkout_from_a_mac(site: Site) -> None:
    project = Project(site, "owners")
    for name in ("empty", "second", "third", "two", "late", "full/deep", "full/chosen"):
        (project.folder / name).mkdir(parents=True)
    for name in ("settings.json", "all.json", "late.json", "full/deep/old"):
        (project.folder / name).write_text("{}")
    (project.folder / "all.json").chmod(0o666)
    give(project, 501, 20)

    said = project.deploy()
    unable = [line for line in said.splitlines() if "unable" in line]
    assert len(unable) == 2 and all("./two; give it the same 'user'" in line for line in unable), said
    project.read("named", "echo node | tee /www/a /full/a /full/deep/a /full/deep/old /settings.json /all.json")
    project.read("numbered", "echo more | tee -a /second/a /all.json")
    project.read("built", "touch /third/a")
    project.read("late", "echo root > /late.json")
    assert project.read("reader", "cat /www/a /full/a /full/deep/old /settings.json").split() == [*["node"] * 3, "{}"]
    assert project.read("named", "cat /all.json; stat -c %u /full/chosen /two").split() == ["node", "more", "70", "0"]
    assert project.read("built", "stat -c %u:%g /third") == "1300:1301"
    for machine in (site.client, site[1]):
        with closing(machine.engine()) as engine:
            assert not engine.containers(all=True, filters={"status": "created"})

    give(project, 1001, 1001)
    assert "nothing to change" in project.run(0, "plan")

    before = project.containers()
    assert "'argosy app exec --user 0 owners late -- chown -R 1000 /late'" in project.deploy(LATE="node")
    assert project.read("late", "echo node >> /late.json; cat /late.json; stat -c %u /late") == "root\nnode\n0"
    assert project.containers() | {"late": []} == before | {"late": []}
    site.ok("app", "exec", "--user", "0", "owners", "late", "--", "chown", "-R", "1000", "/late")
    project.read("late", "touch /late/a")
