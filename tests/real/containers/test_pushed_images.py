"""Images that are built and pushed from one real engine, and run in another."""

from __future__ import annotations

import io
import json
import subprocess
from collections.abc import Iterator
from contextlib import closing

import pytest

from ...image_archives import MIB, noise
from ...waiting import wait_until
from ..cluster import STAYS, Cluster, running
from ..engine import IMAGE, EngineHere, missing

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing())]
UNIT = f"[Container]\nImage={{}}\nNetwork=host\nStopSignal=KILL\n[X-Argosy]\nUpdate=monitor 1s\n{STAYS}\n"


@pytest.fixture(scope="module")
def engine() -> Iterator[EngineHere]:
    """The machines' engine, without images."""
    made = EngineHere()
    try:
        made.start()
        yield made
    finally:
        made.end()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory, engine: EngineHere) -> Iterator[Cluster]:
    with running(tmp_path_factory.mktemp("cluster"), 3, engine=engine.url) as made:
        yield made


def argosy(cluster: Cluster, source: EngineHere, *words: str) -> subprocess.CompletedProcess[str]:
    """Run a command whose own engine is ``source``."""
    config = str(cluster.home / "docker")
    return cluster.argosy(*words, DOCKER_HOST=source.url, DOCKER_CONFIG=config, DOCKER_BUILDKIT="0")


def tags(engine: EngineHere) -> list[str]:
    with closing(engine.client()) as client:
        return sorted(tag for image in client.images() for tag in image["RepoTags"] or ["<none>"])


def push_base(cluster: Cluster, source: EngineHere) -> tuple[str, str, str]:
    """A machine that keeps the base of all images, the one that does not, and the lines that place a unit on that."""
    done = argosy(cluster, source, "image", "push", IMAGE, "--json")
    assert done.returncode == 0, done.stderr
    holders = json.loads(done.stdout)["machines"]
    (other,) = (row for row in cluster.ask("machine.list") if row["name"] not in holders)
    return holders[0], other["name"], f"[X-Fleet]\nMachineID={other['id']}\n"


def test_built_images_run_roll_back_and_are_removed(
    cluster: Cluster, engine: EngineHere, shared_engine: EngineHere
) -> None:
    _, other, place = push_base(cluster, shared_engine)
    cluster.write_unit("web.build", "[Build]\nImageTag=web:1\nSetWorkingDirectory=src\n")
    file = cluster.write_unit("web.container", UNIT.format("web.build") + place)
    source = cluster.home / "src"
    source.mkdir()
    (source / "Dockerfile").write_text(f'FROM {IMAGE}\nCOPY www /www\nCMD ["sh", "-c", "cat /www/page; sleep 999"]\n')
    (source / "www").mkdir()
    for seed, verb in enumerate(("start", "update")):
        (source / "www/page").write_text(f"version {seed}\n")
        (source / "www/data").write_bytes(noise(seed, MIB))
        done = argosy(cluster, shared_engine, "unit", verb, str(file))
        assert done.returncode == 0, done.stderr + done.stdout
        assert "sent 1.0" in done.stderr, "only the top layer"
        wait_until("its page", lambda: f"version {seed}" in cluster.log("web"))
    again = argosy(cluster, shared_engine, "unit", "plan", str(file))
    assert (again.returncode, cluster.row("web")["machine"]) == (0, other), again.stdout
    assert not (cluster.dir / other / "images/blobs").exists(), "the layers only pass through"

    with closing(engine.client()) as client:
        current = client.containers()[0]["Image"]
        (previous,) = {*tags(engine)} - {current}
        client.remove_image(previous)
    cluster.ok("unit", "rollback", "web")
    assert tags(engine) == sorted([current, previous])

    engine.make_image()
    cluster.destroy_all()
    cluster.ok("image", "prune")
    assert tags(engine) == [IMAGE], "what Argosy did not bring stays"
    assert not cluster.json("image", "list") and not list(cluster.dir.glob("m*/images/blobs/*"))


def test_an_application_rolls_back_without_its_client_and_a_holder(
    cluster: Cluster, engine: EngineHere, shared_engine: EngineHere
) -> None:
    (holder, other, place), folder = push_base(cluster, shared_engine), cluster.home / "shop"
    folder.mkdir()
    (folder / "web.build").write_text("[Build]\nImageTag=made:1\nFile=Dockerfile\n")
    (folder / "web.container").write_text(UNIT.format("web.build") + place)
    (folder / "own.container").write_text(UNIT.format("localhost/own:1") + place)
    with closing(shared_engine.client()) as client:
        for version in (1, 2):
            file = f'FROM {IMAGE}\nCMD ["sh", "-c", "echo version {version}; sleep 999"]\n'
            (folder / "Dockerfile").write_text(file)
            list(client.build(fileobj=io.BytesIO(f"{file}LABEL own=1\n".encode()), tag="localhost/own:1", rm=True))
            done = argosy(cluster, shared_engine, "app", "deploy", str(folder))
            assert done.returncode == 0, done.stderr + done.stdout
    again = argosy(cluster, shared_engine, "app", "plan", str(folder))
    assert (again.returncode, again.stderr) == (0, ""), again.stdout

    with closing(engine.client()) as client:
        used = {found["Image"] for found in client.containers(all=True)}
        for name in {*tags(engine)} - used:
            client.remove_image(name)
    cluster.ok("local", "kill", holder, "--dir", str(cluster.dir))
    wait_until("new copies", lambda: all(other in row["machines"] for row in cluster.ask("image.list")))
    cluster.ok("app", "rollback", "shop")
    for unit in ("shop-web", "shop-own"):
        wait_until("the first version", lambda: cluster.log(unit)[-1:] == ["version 1"])


def test_failures_of_the_client_name_their_cause(cluster: Cluster, shared_engine: EngineHere) -> None:
    done = argosy(cluster, shared_engine, "image", "push", "absent:1")
    assert done.returncode == 1 and "absent:1 cannot be read from the engine" in done.stderr
    cluster.write_unit("bad.build", "[Build]\nFile=Badfile\n")
    file = cluster.write_unit("bad.container", UNIT.format("bad.build"))
    assert "there is no" in argosy(cluster, shared_engine, "unit", "submit", str(file)).stderr
    cluster.write_unit("Badfile", "FROM scratch\nCOPY nothing /\n")
    (cluster.home / ".dockerignore").write_text("cluster\n")
    done = argosy(cluster, shared_engine, "unit", "submit", str(file))
    assert done.returncode == 1 and "bad.build: the build failed" in done.stderr and "nothing" in done.stderr
