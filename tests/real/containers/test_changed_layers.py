"""What leaves the client's engine for a push or for a build cache, with both of Docker's image stores."""

from __future__ import annotations

import asyncio
import json
import secrets
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from http.client import HTTPConnection
from pathlib import Path
from socketserver import BaseRequestHandler, TCPServer

import pytest

from argosy.cli.apps.projects.folder import read_folder, units_of
from argosy.cli.images import docker
from argosy.cli.images.archive import open_archive
from argosy.cli.images.project import fix_images
from argosy.cli.images.push import Outcome, push_from_engine
from argosy.cli.images.receiver import REPOSITORY, Receiver
from argosy.cli.session import ClientSession
from argosy_core.rules.unitfile.container.build_file import BuildFile
from transport.client import Client

from ...image_archives import MIB
from ..cluster import Cluster, running
from ..engine import EngineHere, missing
from ..network import current_engine
from .test_image_stores import engine

__all__ = ["engine"]
pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing())]
_BASE_BYTES = 3 * MIB
_NEW_LAYERS, _SAVE = "reading new layers", "docker save"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running(tmp_path_factory.mktemp("cluster"), 1) as made:
        yield made


@dataclass
class Workstation:
    """Builds an image of a large and a small layer, and pushes it."""

    session: ClientSession
    folder: Path
    #: The bytes that each progress bar of the last push has counted.
    counted: dict[str, int] = field(default_factory=dict)

    def build(self, *tags: str) -> str:
        (self.folder / "code").write_text(secrets.token_hex())
        wanted = BuildFile([], ".", "", [], inline="FROM scratch\nCOPY base /\nCOPY code /\n")
        return docker.build("web.build", wanted, self.folder, list(tags)).id

    def push(self, image: str, name: str = "web:1") -> Outcome:
        self.counted.clear()
        return push_from_engine(self.session, docker.inspect(image), name, dry_run=False, shows_progress=True)

    def saved_digest(self, image: str) -> str:
        docker.save(image, self.folder.parent / "saved")
        with open_archive(self.folder.parent / "saved", "web") as archive:
            return archive.digest

    @contextmanager
    def progress(self, what: str, total: int | None) -> Iterator[Callable[[int], None]]:
        sizes: list[int] = []
        yield sizes.append
        self.counted[what.rpartition(": ")[2]] = sum(sizes)


@pytest.fixture
def here(
    engine: EngineHere, cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Workstation]:
    monkeypatch.setenv("DOCKER_HOST", engine.url)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    (tmp_path / "project").mkdir()
    (tmp_path / "project/base").write_bytes(secrets.token_bytes(_BASE_BYTES))
    with closing(ClientSession(str(cluster.context))) as session:
        made = Workstation(session, tmp_path / "project")
        monkeypatch.setattr("argosy.cli.output.show.progress", made.progress)
        yield made


def test_only_the_layers_that_the_cluster_lacks_leave_the_engine(here: Workstation, cluster: Cluster) -> None:
    assert here.push(here.build("web:1")).sent > _BASE_BYTES
    changed = here.build("web:2")
    before = docker.present(["web:2"])
    outcome = here.push(changed, "web:2")
    assert _SAVE not in here.counted and 0 < here.counted[_NEW_LAYERS] < 10_000 and 0 < outcome.sent < 10_000
    assert outcome.digest == here.saved_digest(changed)
    assert docker.present(["web:2"]) == before, "The push leaves no name behind."

    for blob in cluster.dir.glob("m1/images/blobs/*"):
        blob.unlink()
    assert here.push(changed, "lost:1").sent > _BASE_BYTES
    cluster.ok("image", "prune")
    for blob in cluster.dir.glob("m1/images/blobs/*"):
        blob.unlink()
    assert here.push(changed, "pruned:1").digest == outcome.digest and _SAVE not in here.counted


def test_pieces_are_sent_before_the_first_is_answered(here: Workstation, monkeypatch: pytest.MonkeyPatch) -> None:
    post = Client.post
    under_way = []

    def counting(client: Client, message: object, timeout: float, window: int) -> None:
        post(client, message, timeout, window)
        under_way.append(len(client._posted))

    monkeypatch.setattr(Client, "post", counting)
    here.push(here.build("web:1"))
    assert max(under_way) > _BASE_BYTES // MIB


def test_an_engine_with_another_loopback_gives_a_stranger_nothing(
    here: Workstation, monkeypatch: pytest.MonkeyPatch
) -> None:
    requests = []

    class Stranger(BaseRequestHandler):
        def handle(self) -> None:
            head = self.request.recv(65536)
            if head[:1].isalpha():  # The engine tries TLS first.
                requests.append(head.split()[:2])
            self.request.sendall(b"HTTP/1.0 200 OK\r\n\r\n")

    with TCPServer(("127.0.0.1", 0), Stranger) as stranger:

        async def listen(receiver: Receiver) -> None:
            receiver.address = f"127.0.0.1:{stranger.server_address[1]}"

        monkeypatch.setattr(Receiver, "listen", listen)
        threading.Thread(target=stranger.serve_forever, daemon=True).start()
        image = here.build("web:1")
        try:
            outcome = here.push(image)
        finally:
            stranger.shutdown()
    assert requests and all(request == [b"GET", b"/v2/"] for request in requests)
    assert here.counted[_SAVE] > _BASE_BYTES and outcome.digest == here.saved_digest(image)


def test_an_image_without_a_tag_survives_its_push(here: Workstation, engine: EngineHere) -> None:
    with closing(engine.client()) as client:
        container = client.create_container(here.build("web:1"), ["none"])
        image = client.commit(container)["Id"]
        client.remove_container(container)
    assert here.push(image).digest == here.saved_digest(image)


def test_other_users_can_neither_supply_nor_read_a_layer(tmp_path: Path) -> None:
    def status(address: str, method: str, path: str) -> int:
        with closing(HTTPConnection(address)) as connection:
            connection.request(method, f"/v2/{REPOSITORY}/{path}", headers={"Authorization": "Basic YXJnb3N5Og=="})
            return connection.getresponse().status

    async def statuses() -> set[int]:
        requests = [("POST", "blobs/uploads/"), ("PUT", "manifests/latest"), ("GET", f"blobs/sha256:{'0' * 64}")]
        with closing(receiver):
            await receiver.listen()
            return {await asyncio.to_thread(status, receiver.address, *request) for request in requests}

    receiver = Receiver(tmp_path, lambda size: None)
    assert asyncio.run(statuses()) == {401}
    assert not receiver.is_reached and not receiver.manifests and not list(tmp_path.iterdir())


def test_a_cache_is_exported_if_the_builder_can_and_otherwise_only_warned_of(
    here: Workstation, tmp_path: Path, capsys: pytest.CaptureFixture[str], request: pytest.FixtureRequest
) -> None:
    def warnings(target: Path) -> str:
        files = units_of(read_folder(here.folder, "ci")).files
        caches = {"web.build": [f"type=local,dest={target},mode=max"]}
        (built,) = fix_images(here.session, files, "ci", dry_run=False, build_caches=caches)
        assert "@sha256:" in built.merged()[0]
        return capsys.readouterr().err

    (here.folder / "Dockerfile").write_text("FROM scratch\nCOPY base /\n")
    (here.folder / "web.build").write_text("[Build]\nFile=Dockerfile\n")
    (here.folder / "web.container").write_text("[Container]\nImage=web.build\n")
    assert "the classic builder cannot export a cache" in warnings(tmp_path / "cache")
    if request.node.callspec.params["engine"] == "containerd":
        plugins = current_engine.unpacked("buildx", "docker-buildx") / "usr/libexec/docker/cli-plugins"
        (tmp_path / "config.json").write_text(json.dumps({"cliPluginsExtraDirs": [str(plugins)]}))
        assert "not exported" not in warnings(tmp_path / "cache") and (tmp_path / "cache/index.json").exists()
        assert "was not exported" in warnings(here.folder / "base/below a file")
