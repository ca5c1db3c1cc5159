"""The port for images against both stores of the engine, without a cluster."""

from __future__ import annotations

import asyncio
import json
import threading
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from argosy.cli.apps.projects.folder import read_folder, units_of
from argosy.cli.images import docker
from argosy.cli.images.archive import open_archive
from argosy.cli.images.project import fix_images
from argosy.cli.images.push import Outcome
from argosy.drivers.containers.engine.client import Engine
from argosy.drivers.containers.port import Containers
from argosy.drivers.images.pulled import PulledImages
from argosy.drivers.images.space import Space
from argosy.drivers.machine.facts import architecture
from argosy_core.rules.container.arguments import ImageSource
from argosy_core.rules.images import names
from argosy_core.rules.images.manifest import digest_of, runs_on
from argosy_core.rules.images.port import Download, LocalImage
from argosy_core.rules.unitfile.container.build_file import BuildFile

from ...image_archives import tar_of, write_archive
from ...mock_session import mock_session
from ..engine import EngineHere, missing
from ..network import current_engine
from ..registry import Registry

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing())]


@pytest.fixture(scope="module", params=["classic", "containerd"])
def engine(request: pytest.FixtureRequest) -> Iterator[EngineHere]:
    """Debian's engine, or a current one with the containerd store."""
    made = EngineHere()
    try:
        if request.param == "containerd":
            made.search_path = f"{current_engine.search_path()}:{made.search_path}"
            (made.dir / "config.json").write_text('{"features": {"containerd-snapshotter": true}}')
        made.start()
        yield made
    finally:
        made.end()


def fetch(engine: EngineHere, folder: Path, image: str, blobs: dict[str, bytes]) -> tuple[str, set[str]]:
    """Why the image cannot be pulled, if it cannot; and the blobs that were requested."""
    requested = set()

    def deliver(download: Download) -> None:
        requested.add(download.digest)
        if download.digest in blobs:
            download.send(blobs[download.digest], True, lambda *_: None)
        else:
            download.fail("no machine has it")

    return pull(engine, folder, image, deliver), requested


def pull(
    engine: EngineHere,
    folder: Path,
    image: str,
    deliver: Callable[[Download], None],
    clean: Callable[[], None] = lambda: None,
) -> str:
    async def run() -> str:
        loop = asyncio.get_running_loop()
        answer: asyncio.Future[str] = loop.create_future()
        with closing(Containers(engine.url, loop, folder, "m1", "cluster")) as containers:
            containers.images.serve(deliver)
            containers.images.on_shortage(clean)
            containers.fetch("web.service", ImageSource(image, "always", 0, 0, None), answer.set_result)
            return await answer

    return asyncio.run(run())


def pushed(path: Path) -> tuple[str, dict[str, bytes]]:
    """The name that a unit has for the image in an archive, and its blobs."""
    with open_archive(path, "web") as archive:
        blobs = {digest: next(archive.parts(digest, 2**30))[1] for digest in archive.blobs}
        return names.pinned("web", archive.digest), blobs


def left(engine: EngineHere) -> list[str]:
    """The tags of all images."""
    with closing(engine.client()) as client:
        return sorted(tag for image in client.images() for tag in image["RepoTags"] or ["<none>"])


@pytest.fixture
def pulled(engine: EngineHere, tmp_path: Path) -> Iterator[PulledImages]:
    with closing(Engine(engine.url)) as client:
        yield PulledImages(client, tmp_path / "images/pulled.json")


def test_an_engine_gets_only_the_layers_that_it_lacks(
    engine: EngineHere, pulled: PulledImages, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    base, *tops = (tar_of({name: b"data"}) for name in "abcd")
    (first, one), (second, two), (third, three) = (pushed(write_archive(tmp_path / "in", [base, top])) for top in tops)
    assert fetch(engine, tmp_path, first, one) == ("", set(one))
    assert fetch(engine, tmp_path, first, {}) == ("", set())
    assert fetch(engine, tmp_path, second, two) == ("", set(two) - {digest_of(base)})
    assert left(engine) == sorted(pulled.brought()) == sorted(map(names.local_name, (first, second)))

    assert "could not be pulled" in fetch(engine, tmp_path, third, {**three, digest_of(tops[2]): tops[0]})[0]
    why = fetch(engine, tmp_path, third, {})[0]
    assert "no machine has it" in why and names.pushed_digest(third) not in why

    monkeypatch.setenv("DOCKER_HOST", engine.url)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path / "docker"))
    docker.save(docker.inspect(names.local_name(second)).id, tmp_path / "saved")
    assert pushed(tmp_path / "saved") == (second, two)
    assert all(pulled.remove(name, ()) for name in pulled.brought()) and not left(engine)


@pytest.mark.parametrize("engine", ["containerd"], indirect=True)
def test_buildkit_builds_an_image_that_can_be_saved(
    engine: EngineHere, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    plugins = current_engine.unpacked("buildx", "docker-buildx") / "usr/libexec/docker/cli-plugins"
    (tmp_path / "config.json").write_text(json.dumps({"cliPluginsExtraDirs": [str(plugins)]}))
    monkeypatch.setenv("DOCKER_HOST", engine.url)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    wanted = BuildFile([], ".", "", [], inline="FROM scratch\nCOPY config.json /\n")
    first, again = (docker.build("web.build", wanted, tmp_path, ["web:1"]).id for _ in range(2))
    assert first == again == docker.present(["absent", "docker.io/library/web:1"])["web:1"].id
    docker.save(first, tmp_path / "saved")
    assert len(pushed(tmp_path / "saved")[1]) == 3
    with closing(engine.client()) as client:
        client.remove_image("web:1")


@pytest.mark.parametrize("stolen", ["localhost/ci/web", "localhost/base"])
def test_a_command_ships_its_own_image_when_another_job_takes_a_tag(
    engine: EngineHere, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, stolen: str
) -> None:
    monkeypatch.setenv("DOCKER_HOST", engine.url)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path / "config"))
    for name, text in {
        "base.build": "[Build]\nFile=base.txt\nImageTag=localhost/base:latest\n",
        "base.txt": "FROM scratch\nCOPY base.txt /\nLABEL job=own\n",
        "base.container": "[Container]\nImage=base.build\n",
        "web.build": "[Build]\nFile=web.txt\n",
        "web.txt": "FROM localhost/base\nLABEL service=web\n",
        "web.container": "[Container]\nImage=web.build\n",
    }.items():
        (tmp_path / name).write_text(text)
    other = BuildFile([], ".", "", [], inline="FROM scratch\nCOPY web.txt /\nLABEL job=other\n")
    docker.build("other.build", other, tmp_path, ["localhost/other"])
    run = docker._run
    thefts = [stolen]
    jobs = []

    def run_beside_other_job(*words: str, **options: Any) -> Any:
        if "--tag=localhost/ci/web" not in words or not thefts:
            return run(*words, **options)
        run("tag", "localhost/other", stolen)
        done = run(*words, **options)
        run("tag", "localhost/other", thefts.pop())
        return done

    def reused(known: None, source: str) -> Outcome:
        jobs.append(run("inspect", "--format={{.Config.Labels.job}}", source).stdout.strip())
        return Outcome("localhost/ci/any", source, 0, 0, [])

    monkeypatch.setattr(docker, "_run", run_beside_other_job)
    monkeypatch.setattr("argosy.cli.images.push.reused", reused)
    monkeypatch.setattr("argosy.cli.images.platforms.DefaultPlatform.applied", lambda _, wanted: wanted)
    fix_images(mock_session(call=lambda _: None), units_of(read_folder(tmp_path, "ci")).files, "ci", dry_run=True)
    tags = run("images", "--format={{.Repository}}").stdout
    with closing(engine.client()) as client:
        client.prune_images({"dangling": False})  # This includes the intermediate images of the builds.
    assert jobs == ["own", "own"] and not thefts and "argosy-build" not in tags


def test_a_pull_ends_before_the_disk_is_full(
    engine: EngineHere, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    layer, free, cleanings = tar_of({"large": b"data"}), [2**40], []
    image, blobs = pushed(write_archive(tmp_path / "in", [layer]))
    monkeypatch.setattr("argosy.drivers.images.pulled.space_of", lambda _: Space(free[0], reserve=2**28))

    def deliver(download: Download) -> None:
        if download.digest == digest_of(layer):
            free[0] = 2**20
        else:
            download.send(blobs[download.digest], True, lambda *_: None)

    why = pull(engine, tmp_path, image, deliver, lambda: cleanings.append(free[0]))
    assert "would leave less than 128M free on the engine's disk" in why and cleanings == [2**20]
    assert not left(engine)


def test_an_image_of_a_registry_is_removed_only_if_argosy_pulled_it(
    engine: EngineHere, pulled: PulledImages, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path / "docker"))
    with Registry() as registry, closing(engine.client()) as client:
        threading.Thread(target=registry.serve_forever, daemon=True).start()
        try:
            image = f"{registry.host}/box:2"
            digest = pulled.registry_digest(image, None)
            fixed = names.canonical(f"{image}@{digest}")
            (platform,) = pulled.find_in_registry(image, None).platforms
            assert runs_on(platform, architecture())
            assert pulled.find(image) is None
            assert fetch(engine, tmp_path, image, {}) == ("", set())
            assert pulled.find(image) == LocalImage(digest) and pulled.brought() == [image, fixed]
            assert not pulled.remove(image, [fixed]) and not pulled.remove(fixed, [image]), "each would take the other"
            assert pulled.remove(image, ()) and not left(engine)
            pulled.remove_replaced()
            assert fetch(engine, tmp_path, f"{image}@{digest}", {}) == ("", set())
            assert pulled.brought() == [fixed] and pulled.remove(fixed, ()) and not left(engine)

            fetch(engine, tmp_path, image, {})
            client.import_image_from_data(tar_of({"newer": b""}), f"{registry.host}/box", "2")
            made = pulled.find(image)
            assert made is not None and not (made.digest and made.is_in_registry)
            pulled.remove_replaced()
            pulled.remove(fixed, ())
            assert (left(engine), pulled.brought()) == ([image], [])
            client.remove_image(image)

            client.pull(image)
            assert fetch(engine, tmp_path, image, {}) == ("", set())
            assert pulled.registry_digest(f"{image}@{digest}", None) == digest
            assert not pulled.brought() and not pulled.remove(image, ())
            client.remove_image(image)
        finally:
            registry.shutdown()
