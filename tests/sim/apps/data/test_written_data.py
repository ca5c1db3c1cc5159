"""A service waits for a lost machine that has the only copy of data that it has written, and otherwise fails over."""

from __future__ import annotations

from typing import Any

import pytest

from argosy_core.rules.files.written import Written

from ...folders import SimFolders
from ...ports.processes import SimContainers
from .test_data import Author, shop
from .test_unnamed_data import declare

__all__ = ["shop"]

VOLUME = "shop.files_1_data"
ROWS = b"the uploads"
CACHE = {"x-argosy": {"on_volume_loss": "start-empty"}}
REDIS = {"image": "r.example/redis@sha256:" + "b" * 64}
#: Longer than a service waits for a machine that is probably booting.
OUTAGE_S = 700


class Files:
    """The service ``files``, which keeps data in one of several ways."""

    def __init__(self, author: Author, monkeypatch: pytest.MonkeyPatch, kind: str) -> None:
        self.author, self.kind = author, kind
        self.fleet, self.world = author.shell.fleet, author.shell.world
        self.unit = "shop-files@1" if kind == "anonymous" else "shop-files"
        self.home = ""
        self._machines_with_file: set[str] = set()
        declare(monkeypatch, *(["/data"] if kind == "image" else []))
        monkeypatch.setattr(
            SimFolders, "written", lambda folders, _, files, done: done(self._find(folders, files), None)
        )
        if kind == "unnamed":
            monkeypatch.setattr(SimContainers, "image_volumes", lambda *_: ("/data",))

    def _find(self, folders: SimFolders, files: dict[str, bytes]) -> list[Written]:
        is_here = folders._machine.name in self._machines_with_file
        return [Written(source, "/written", False) for source in files if is_here]

    def deploy(self, keys: dict[str, Any] | None = None) -> None:
        mounts = {"anonymous": ["/data"], "file": ["./members.txt:/members.txt"]}.get(self.kind, [])
        # The anonymous volume of a single instance is like a named one, so this is the first of two replicas.
        replicas = {"deploy": {"replicas": 2}} if self.kind == "anonymous" else {}
        self.author.write(files={"restart": "always", "volumes": mounts} | replicas | (keys or {}))
        (self.author.folder / "members.txt").write_text("nobody")
        self.author.deploy("--name=shop")
        self.home = self.where()
        self.world.run(5)

    def write(self) -> None:
        self._machines_with_file.add(self.home)
        self.author.data[self.home][VOLUME] = ROWS
        self.world.run(5)

    def where(self) -> str:
        return self.author.machines().get(self.unit.removeprefix("shop-"), "")

    def machine(self, name: str) -> Any:
        return next(machine for machine in self.fleet.machines if machine.name == name)

    def lose(self, seconds: float = 60) -> str:
        """Cut the power of the service's machine, and return where the service runs after a while."""
        self.machine(self.home).crash(power=True)
        self.world.run(seconds)
        return self.where()

    def fails_over(self) -> bool:
        return self.lose() not in ("", self.home)

    def status(self) -> str:
        return " ".join(self.author.shell.run("app", "status", "shop", "--verbose").output.split())


@pytest.fixture(params=["image", "anonymous", "file"])
def files(request: pytest.FixtureRequest, shop: Author, monkeypatch: pytest.MonkeyPatch) -> Files:
    return Files(shop, monkeypatch, request.param)


def only(*kinds: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("files", kinds, indirect=True)


@only("image", "anonymous", "file", "unnamed")
def test_it_waits_for_its_data_as_the_verdict_has_said(files: Files) -> None:
    files.deploy()
    files.write()
    status = files.status()
    assert "would wait for" in status and "on_volume_loss: start-empty" in status
    assert files.lose(OUTAGE_S) == ""
    assert "lost" in files.author.shell.ok("unit", "why", files.unit)
    files.machine(files.home).start()
    files.world.run(30)
    assert files.where() == files.home and files.author.data[files.home][VOLUME] == ROWS


def test_a_new_leader_knows_of_the_data(files: Files) -> None:
    files.deploy()
    files.write()
    files.lose(1)
    files.machine("m1").crash(power=True)
    files.machine("m1").start()
    files.world.run(OUTAGE_S)
    assert files.where() == ""


def test_it_fails_over_if_it_has_written_nothing(files: Files) -> None:
    files.deploy()
    assert "would wait for" not in files.status()
    assert files.fails_over()


def test_a_declared_cache_fails_over_and_counts_as_surviving(files: Files) -> None:
    files.deploy(CACHE)
    files.write()
    assert "would wait for" not in files.status() and "not replicated" not in files.status()
    assert files.fails_over()


@only("image", "anonymous")
@pytest.mark.parametrize(("command", "is_cache"), [("redis-server", True), ("redis-server --appendonly yes", False)])
def test_redis_is_a_cache_unless_it_is_asked_to_keep_its_data(files: Files, command: str, is_cache: bool) -> None:
    files.deploy(REDIS | {"command": command})
    files.write()
    assert files.fails_over() == is_cache


@only("image", "anonymous")
@pytest.mark.parametrize(
    ("arguments", "is_cache"),
    [("--maxmemory 1gb", True), ("--appendonly yes", False), ("--requirepass example-7781 --save 60 1", False)],
)
def test_a_private_variable_may_ask_redis_to_keep_its_data(files: Files, arguments: str, is_cache: bool) -> None:
    files.author.folder.mkdir()
    (files.author.folder / "redis.env").write_text(f"REDIS_ARGS={arguments}\n")
    files.deploy(REDIS | {"env_file": "redis.env"})
    files.write()
    assert files.fails_over() == is_cache


@only("image", "anonymous")
def test_a_service_may_ask_to_wait_in_any_case(files: Files) -> None:
    files.deploy(REDIS | {"x-argosy": {"on_volume_loss": "wait"}})
    assert not files.fails_over()


def test_the_anonymous_volume_of_a_single_instance_can_be_declared_a_cache(
    shop: Author, monkeypatch: pytest.MonkeyPatch
) -> None:
    files = Files(shop, monkeypatch, "none")
    files.deploy(CACHE | {"volumes": ["/data"]})
    files.write()
    assert files.fails_over()


@only("image")
def test_a_volume_that_was_emptied_fails_over_again(files: Files) -> None:
    files.deploy()
    files.write()
    files.author.data[files.home][VOLUME] = b""
    files.world.run(35)
    assert files.fails_over()


@only("image")
def test_the_data_that_a_drain_has_moved_is_waited_for_at_once(files: Files) -> None:
    files.deploy()
    files.author.data[files.home][VOLUME] = ROWS  # No check has seen it yet.
    files.fleet.do("machine.drain", machine=files.home)
    [files.home] = [row["machine"] for row in files.fleet.do("volume.list")]
    assert files.lose(OUTAGE_S) == ""


@only("image")
def test_a_machine_that_reports_nothing_is_waited_for(files: Files, monkeypatch: pytest.MonkeyPatch) -> None:
    """That is one of the previous version."""
    monkeypatch.setattr("actors.unit.volume_data.VolumeData.is_absent", lambda *_: False)
    files.deploy()
    assert files.lose() == ""


@only("file")
@pytest.mark.parametrize("remedy", ["unload", "remove", "declare"])
def test_a_written_file_can_be_given_up(files: Files, remedy: str) -> None:
    files.deploy()
    files.write()
    lost = files.home
    assert files.lose() == ""
    if remedy == "unload":
        files.author.shell.ok("unit", "unload", "shop-files")
        files.author.shell.ok("unit", "start", "shop-files")
    elif remedy == "remove":
        files.fleet.do("machine.remove", machine=lost)
    else:
        files.deploy(CACHE)
    files.world.run(10)
    assert files.where() not in ("", lost)


@only("file")
def test_a_service_that_makes_room_for_another_waits_for_its_written_file(files: Files) -> None:
    files.deploy()
    files.write()
    files.fleet.do("machine.metadata", machine=files.home, metadata={"fast": "yes"})
    urgent = "[Service]\nExecStart=/bin/urgent\n[X-Fleet]\nMachineMetadata=fast=yes\nReplaces=shop-files.service\n"
    files.fleet.do("unit.submit", files=[{"name": "tools-urgent.service", "content": urgent}])
    files.author.shell.ok("unit", "start", "tools-urgent", "--no-block")
    files.world.run(60)
    assert files.where() == ""
    files.author.shell.ok("unit", "destroy", "tools-urgent")
    files.world.run(10)
    assert files.where() == files.home


def test_a_wrong_declaration_names_its_place_and_the_accepted_values(shop: Author) -> None:
    shop.write(files={"x-argosy": {"on_volume_loss": "forget"}})
    refusal = shop.shell.run("app", "deploy", shop.folder).output
    assert "on_volume_loss" in refusal and "wait, start-empty" in refusal
