"""The data of a local run reaches a live application only after a decision.

Git, Compose and the merge into a volume are real. The volume is a folder that gets what the simulated machine gets.
"""

from __future__ import annotations

import io
import json
import os
import re
import shutil
import subprocess
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from argosy.control.access import Forbidden
from argosy.control.table import COMMANDS
from argosy.drivers.containers import volume_sync
from argosy_core.rules.files import layout, sync
from argosy_core.rules.unitfile import pins
from kernel.errors import Missing
from kernel.ports.protocols import VolumeError
from kernel.sim import Faults, World

from .... import docker_compose
from ....argosy.drivers.containers.test_volume_sync import content, write
from ...images.yard import Yard
from ...ports.volumes import SimVolumes
from ...shell import _connected

UNIT = "shop-web.service"
DATA = {"data/users.json": "real", "data/pages/home": "real"}
LOCAL_RUN = {"data/users.json": "test", "data/pages/test.txt": "test"}
LIVE = {"users.json": "real", "pages/home": "real"}
DECLARED = {"type": "bind", "source": "./data", "target": "/data", "x-argosy": {"edits": True}}


def git(folder: Path, *words: str | Path) -> None:
    settings = ["-c", "user.name=A", "-c", "user.email=a@b.test", "-c", "protocol.file.allow=always"]
    subprocess.run(["git", *settings, *words], cwd=folder, check=True, capture_output=True)


def commit(folder: Path) -> None:
    git(folder, "init")
    git(folder, "add", "--all")
    git(folder, "commit", "--message", "Edit")


class Workstation:
    """A checkout of the project ``shop``, and the cluster that runs it."""

    def __init__(self, yard: Yard, monkeypatch: pytest.MonkeyPatch) -> None:
        self.yard = yard
        self.folder = yard.folder / "author/shop"
        self.volume = yard.folder / "volume"
        self.is_volume_readable = True
        #: Further settings of the service.
        self.settings: dict[str, Any] = {}
        self._monkeypatch = monkeypatch
        finish = SimVolumes.finish

        def finish_import(volumes: SimVolumes, session: str) -> None:
            with tarfile.open(fileobj=io.BytesIO(volumes._stream(session).data)) as archive:
                archive.extractall(self.volume, filter="tar")
            finish(volumes, session)

        def compare(_: SimVolumes, volume: str, mount: str, tree: bytes, seconds: float) -> bytes:
            if not self.is_volume_readable:
                raise VolumeError("it hangs")
            return msgspec.json.encode(volume_sync.compare(str(self.volume), sync.unpack(tree)))

        self.volume.mkdir()
        monkeypatch.setattr(SimVolumes, "finish", finish_import)
        monkeypatch.setattr(SimVolumes, "compare", compare)

    def begin(self, files: dict[str, str], ignored: str | None = "data/", mount: Any = "./data:/data") -> None:
        """Make the first deployment. Without ``ignored``, there is no repository."""
        write(self.folder, files)
        self.mount(mount)
        if ignored is not None:
            write(self.folder, {".gitignore": ignored})
            commit(self.folder)
        self.deploy()

    def mount(self, mount: Any) -> None:
        web = {"image": "x:1", "restart": "always", "network_mode": "none", "volumes": [mount]} | self.settings
        write(self.folder, {"compose.yaml": json.dumps({"services": {"web": web}})})

    def share_mount(self) -> None:
        """Add the service ``admin``, which has the same mount as ``web``, and the profile ``tools``."""
        services = json.loads((self.folder / "compose.yaml").read_text())["services"]
        services["admin"] = services["web"] | {"profiles": ["tools"]}
        write(self.folder, {"compose.yaml": json.dumps({"services": services})})

    def clone(self) -> Path:
        """Go on in a fresh clone, and return the checkout so far."""
        earlier = self.folder
        self.folder = self.yard.folder / "colleague/shop"
        git(self.yard.folder, "clone", earlier, self.folder)
        return earlier

    def run(self, status: int, *words: str | Path, answers: str = "") -> str:
        with self._monkeypatch.context() as patch:
            patch.setattr("argosy.cli.apps.deploying.preparation.can_ask", lambda: bool(answers))
            done = self.yard.run("app", *words, stdin=answers.encode())
        assert done.exit_code == status, done.output
        if delivered := self.yard.fleet.folders["m1"].get(UNIT):
            for number, (file, _) in enumerate(delivered[0].files):
                if file.mount == "sync":
                    volume_sync.merge(str(self.volume), sync.unpack(delivered[1][layout.slot(number)]))
        return done.output

    def deploy(self, *options: str, answers: str = "", status: int = 0) -> str:
        return self.run(status, "deploy", self.folder, *options, answers=answers)

    def refusal(self, *options: str) -> str:
        before = self.unit_text()
        output = self.deploy(*options, status=1)
        assert self.unit_text() == before
        return output

    def accept(self) -> None:
        """Deploy with the option that a refusal names."""
        self.deploy("--accept", key_in(self.refusal()))

    def assert_unchanged(self) -> str:
        before = self.unit_text()
        output = self.deploy()
        assert self.unit_text() == before
        return output

    def unit_text(self) -> object:
        deployed = self.yard.ask("app.deployed", {"name": "shop"})
        return deployed and deployed["texts"]

    def live(self) -> dict[str, str]:
        return content(self.volume)

    def live_file(self) -> str:
        return str(self.yard.fleet.folders["m1"][UNIT][1][layout.slot(0)].decode())


def key_in(refusal: str) -> str:
    (key,) = re.findall(r"'--accept (\S+)'", refusal)
    return str(key)


@pytest.fixture
def desk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Workstation]:
    monkeypatch.setenv("ARGOSY_COMPOSE", str(docker_compose.program()))
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    with World(1, Faults()) as world, _connected(Yard(world, tmp_path, 1)) as yard:
        yard.engines["m1"].registry["docker.io/library/x:1"] = f"sha256:{'1' * 64}"
        yield Workstation(yard, monkeypatch)


def test_a_local_run_is_refused_and_a_no_is_stored(desk: Workstation) -> None:
    desk.begin(DATA)
    desk.assert_unchanged()
    write(desk.folder, LOCAL_RUN)
    assert "needs a decision: ./data" in desk.run(1, "plan", desk.folder)
    refusal = desk.refusal()
    assert "add pages/test.txt; replace users.json" in refusal and "--keep-live ./data" in refusal
    desk.deploy("--keep-live", "./data")
    write(desk.folder, {"data/more": "test"})
    assert "your changes to more, pages/test.txt, users.json are not shipped" in desk.assert_unchanged()
    assert desk.live() == LIVE
    assert "replace users.json" in desk.refusal("--no-keep-live", "data/")
    assert "no writable mount" in desk.deploy("--keep-live", "./date", status=2)


def test_a_yes_covers_only_the_listed_files_and_only_once(desk: Workstation) -> None:
    desk.begin(DATA)
    write(desk.folder, {"data/users.json": "better"})
    key = key_in(desk.refusal())
    write(desk.folder, {"data/more": "test"})
    assert "add more" in desk.refusal("--accept", key)
    (desk.folder / "data/more").unlink()
    desk.deploy("--accept", key)
    assert desk.live() == LIVE | {"users.json": "better"}
    write(desk.folder, {"data/users.json": "test"})
    desk.refusal()
    desk.refusal("--accept", key)
    desk.refusal("--accept", "local-files")
    desk.run(0, "rollback", "shop")
    assert desk.live() == LIVE


def test_a_terminal_asks_and_a_no_outlasts_a_rollback(desk: Workstation) -> None:
    desk.begin(DATA)
    write(desk.folder, {"data/users.json": "better"})
    assert "Ship them this time?" in desk.deploy(answers="y\n")
    assert desk.live()["users.json"] == "better"
    write(desk.folder, LOCAL_RUN)
    desk.deploy(answers="n\n")
    assert desk.live() == LIVE | {"users.json": "better"}
    desk.run(0, "rollback", "shop", "--to", "1")
    assert "Ship them" not in desk.deploy(answers="y\n")
    assert desk.live() == LIVE


def test_an_operator_can_say_both(desk: Workstation) -> None:
    desk.begin(DATA)
    desk.yard.act_as(role="operator", applications=["shop"])
    desk.is_volume_readable = False  # So only the live release tells what has changed.
    write(desk.folder, {"data/users.json": "better"})
    desk.accept()
    write(desk.folder, LOCAL_RUN)
    assert "pages/home" not in desk.deploy("--keep-live", "data")
    assert desk.live() == LIVE | {"users.json": "better"}


def read_live(desk: Workstation, application: str = "shop") -> bytes:
    (version,) = pins.sources(desk.yard.ask("app.deployed", {"name": "shop"})["texts"][UNIT]).values()
    return bytes(desk.yard.relay("file.live-tree", {"application": application, "version": version, "number": 0}))


def test_an_operator_reads_only_the_live_folders_of_its_own_application(desk: Workstation) -> None:
    desk.begin(DATA)
    desk.yard.act_as(role="operator", applications=["blog"])
    with pytest.raises(Forbidden, match="shop is not your application"):
        read_live(desk)
    with pytest.raises(Missing):
        read_live(desk, application="blog")


def test_an_operator_reads_no_file_that_is_not_merged_into_a_volume(desk: Workstation) -> None:
    desk.begin(DATA, mount="./data:/data:ro")
    desk.yard.act_as(role="operator", applications=["shop"])
    with pytest.raises(Missing):
        read_live(desk)


@pytest.mark.parametrize("is_volume_readable", [True, False])
def test_an_operator_deploys_a_fresh_clone_without_reading_the_files_of_a_privileged_service(
    desk: Workstation, is_volume_readable: bool
) -> None:
    desk.settings = {"privileged": True}
    desk.begin(DATA | {"data/.keep": ""}, ignored="data/*\n!.keep")
    write(desk.folder, {"data/later": "1"})
    desk.accept()
    desk.yard.act_as(role="operator", applications=["shop"])
    with pytest.raises(Forbidden, match=f"only administrators can read the files of {UNIT}"):
        read_live(desk)
    desk.is_volume_readable = is_volume_readable
    desk.clone()
    desk.assert_unchanged()
    write(desk.folder, LOCAL_RUN)
    desk.refusal()
    assert desk.live() == LIVE | {".keep": "", "later": "1"}


def test_a_host_without_the_verb_for_live_folders_gives_them_to_an_administrator(
    desk: Workstation, monkeypatch: pytest.MonkeyPatch
) -> None:
    desk.begin(DATA)
    monkeypatch.delitem(COMMANDS, "file.live-tree")
    desk.clone()
    assert "this checkout lacks" in desk.assert_unchanged()


def test_a_volume_that_cannot_be_examined_loses_no_file_that_a_fresh_clone_lacks(desk: Workstation) -> None:
    desk.begin({"data/main": "1"}, ignored="*.json")
    write(desk.folder, {"data/users.json": "real"})
    desk.accept()
    desk.run(0, "remove", "shop")
    desk.clone()
    desk.is_volume_readable = False
    key = key_in(desk.refusal())
    assert "nothing of it is shipped" in desk.deploy("--keep-live", "./data")
    assert desk.live() == {"main": "1", "users.json": "real"}
    desk.deploy("--no-keep-live", "./data", "--accept", key)
    assert desk.live() == {"main": "1"}


def test_committed_edits_arrive_beside_the_data_that_a_fresh_clone_lacks(desk: Workstation) -> None:
    desk.begin({"data/main": "1", "data/old": "1", "data/users.json": "real"}, ignored="*.json\ncache/")
    write(desk.folder, {"data/cache/page": "built"})
    desk.accept()
    author = desk.clone()
    assert "this checkout lacks cache/page, users.json" in desk.assert_unchanged()
    write(desk.folder, {"data/main": "2"})
    (desk.folder / "data/old").unlink()
    commit(desk.folder)
    write(desk.folder, {"data/not-yet-added": "2"})
    desk.deploy()
    assert desk.live() == {"main": "2", "not-yet-added": "2", "users.json": "real", "cache/page": "built"}
    git(author, "pull", desk.folder)
    write(author, {"data/not-yet-added": "2"})
    desk.folder = author
    desk.assert_unchanged()


def test_a_clone_without_the_folder_changes_nothing(desk: Workstation) -> None:
    desk.begin(DATA)
    desk.clone()
    desk.assert_unchanged()
    write(desk.folder, LOCAL_RUN)
    desk.accept()
    assert desk.live() == {"users.json": "test", "pages/test.txt": "test", "pages/home": "real"}


def test_an_application_that_0_11_has_deployed_stays_as_it_is(
    desk: Workstation, monkeypatch: pytest.MonkeyPatch
) -> None:
    """That version shipped each folder whole, as a release without reviewed mounts does."""
    with monkeypatch.context() as patch:
        patch.setattr("argosy_core.rules.compose.mounts.local_mounts.LocalMounts.finish", lambda _: [])
        desk.begin(DATA)
    desk.assert_unchanged()
    author = desk.clone()
    with monkeypatch.context() as patch:
        patch.setattr("argosy_core.rules.compose.mounts.local_mounts.LocalMounts.finish", lambda _: [])
        desk.deploy()
    desk.assert_unchanged()
    desk.folder = author
    write(author, {"data/users.json": "test"})
    assert "would replace users.json in" in desk.refusal()


def test_a_stored_no_lets_committed_edits_through(desk: Workstation) -> None:
    desk.begin({"data/main": "1", "data/users.json": "real"}, ignored="*.json")
    write(desk.folder, {"data/main": "2", "data/users.json": "test"})
    desk.deploy("--keep-live", "./data")
    assert desk.live() == {"main": "2", "users.json": "real"}


def test_declared_build_output_always_arrives_and_survives_a_fresh_clone(desk: Workstation) -> None:
    desk.begin({"data/app-1.js": "1"})
    desk.deploy("--keep-live", "./data")
    desk.mount(DECLARED)
    commit(desk.folder)
    (desk.folder / "data/app-1.js").unlink()
    write(desk.folder, {"data/app-2.js": "2"})
    assert "is forgotten for data" in desk.deploy()
    assert desk.live()["app-2.js"] == "2"
    (desk.folder / "data/app-2.js").rename(desk.folder / "data/app-3.js")
    assert "deletes app-2.js" in desk.deploy()
    desk.clone()
    desk.mount(DECLARED | {"bind": {"create_host_path": True}})
    assert "this checkout lacks app-3.js" in desk.assert_unchanged()


@pytest.mark.parametrize("mount", ["./data:/data:ro", "./data/users.json:/users.json:ro"])
def test_a_read_only_mount_needs_no_decision(desk: Workstation, mount: str) -> None:
    desk.begin(DATA, mount=mount)
    write(desk.folder, LOCAL_RUN)
    desk.deploy()
    assert b"test" in desk.yard.fleet.folders["m1"][UNIT][1].values()


def test_without_git_only_replacing_and_deleting_need_a_decision(desk: Workstation) -> None:
    desk.begin(DATA, ignored=None)
    write(desk.folder, {"data/new": "1"})
    desk.deploy()
    write(desk.folder, {"data/users.json": "test"})
    (desk.folder / "data/pages/home").unlink()
    assert "replace users.json; delete pages/home in the live application, and without Git" in desk.refusal()
    desk.deploy("--keep-live", "./data")
    assert desk.live() == LIVE | {"new": "1"}
    desk.deploy("--no-keep-live", "./data", "--accept", key_in(desk.refusal("--no-keep-live", "./data")))
    assert desk.live() == {"users.json": "test", "new": "1"}
    shutil.rmtree(desk.folder / "data")
    desk.assert_unchanged()


def test_without_the_program_git_every_change_needs_a_decision(
    desk: Workstation, monkeypatch: pytest.MonkeyPatch
) -> None:
    desk.begin(DATA)
    monkeypatch.setenv("PATH", str(desk.folder))
    desk.assert_unchanged()
    write(desk.folder, {"data/pages/test.txt": "test"})
    assert "the program git is not installed" in desk.refusal()
    assert "would also hold back committed edits" in desk.deploy("--keep-live=./data", status=2)


@pytest.mark.parametrize("ignored", ["data/", None])
def test_a_volume_that_has_outlived_its_application_is_protected(desk: Workstation, ignored: str | None) -> None:
    desk.begin(DATA, ignored)
    write(desk.folder, {"data/later": "1"})
    if ignored is None:
        desk.deploy()
    else:
        desk.accept()
    desk.run(0, "remove", "shop")
    desk.deploy()
    desk.run(0, "remove", "shop")
    (desk.folder / "data").rename(desk.folder / "elsewhere")
    desk.deploy()
    assert desk.live() == LIVE | {"later": "1"}
    desk.run(0, "remove", "shop")
    write(desk.folder, {"data/users.json": "test"})
    assert "replace users.json" in desk.refusal()
    desk.deploy("--keep-live", "./data")
    desk.run(0, "remove", "shop")
    desk.is_volume_readable = False
    assert "nothing of it is shipped" in desk.deploy()
    desk.is_volume_readable = True
    assert "users.json are not shipped" in desk.deploy()
    assert desk.live() == LIVE | {"later": "1"}


@pytest.mark.parametrize("name", ["users.json", "state"])
def test_an_ignored_single_file_is_protected_and_may_be_absent(desk: Workstation, name: str) -> None:
    desk.begin({name: "real"}, ignored=name, mount=f"./{name}:/app/{name}")
    write(desk.folder, {name: "better"})
    key = key_in(desk.refusal())
    desk.deploy("--accept", key)
    assert desk.live_file() == "better"
    write(desk.folder, {name: "test"})
    assert f"replace {name}" in desk.refusal("--accept", key)
    desk.deploy("--keep-live", name)
    assert "are not shipped" in desk.assert_unchanged()
    desk.clone()
    assert "this checkout lacks the file" in desk.assert_unchanged()
    assert desk.live_file() == "better"
    (desk.folder / name).mkdir()  # Docker does this in a local run.
    assert "this checkout lacks the file" in desk.assert_unchanged()
    write(desk.folder, {f"{name}/part": "1"})
    assert "is imported into the new volume" in desk.deploy()


def test_an_absent_private_key_keeps_its_lines(desk: Workstation) -> None:
    write(desk.folder, {"site.key": "-----BEGIN PRIVATE KEY-----"})
    (desk.folder / "site.key").chmod(0o600)
    desk.begin({}, ignored="*.key", mount="./site.key:/site.key")
    desk.clone()
    desk.assert_unchanged()


def test_a_tracked_or_declared_single_file_arrives_and_must_exist(desk: Workstation) -> None:
    desk.begin({"app.ini": "1"}, mount="./app.ini:/app.ini")
    write(desk.folder, {"app.ini": "2"})
    desk.deploy()
    assert desk.live_file() == "2"
    (desk.folder / "app.ini").unlink()
    assert "the file is missing" in desk.deploy(status=2)
    shutil.rmtree(desk.folder / ".git")
    write(desk.folder, {"app.ini": "3"})
    assert "without Git" in desk.refusal()
    desk.mount(DECLARED | {"source": "./app.ini", "target": "/app.ini"})
    desk.deploy()
    assert desk.live_file() == "3"


def test_a_missing_file_is_refused_if_no_release_has_it(desk: Workstation) -> None:
    desk.mount("./app.ini:/app.ini")
    assert "the file ./app.ini is missing" in desk.deploy(status=2)


def test_a_submodule_has_its_own_rules_and_need_not_be_checked_out(desk: Workstation) -> None:
    theme = desk.yard.folder / "theme"
    write(theme, {"style": "1", ".gitignore": "*.log"})
    commit(theme)
    write(desk.folder, {"data/main": "1"})
    git(desk.folder, "init")
    git(desk.folder, "submodule", "add", theme, "data/theme")
    desk.begin({}, ignored="style")
    write(desk.folder, {"data/theme/style": "2"})
    desk.deploy()
    assert desk.live()["theme/style"] == "2"
    write(desk.folder, {"data/theme/run.log": "test"})
    assert "add theme/run.log" in desk.refusal()
    desk.clone()
    desk.assert_unchanged()


def test_a_service_whose_profile_is_off_cannot_bring_old_files_back(desk: Workstation) -> None:
    desk.begin({"data/main": "1"}, ignored="")
    desk.share_mount()
    desk.deploy("--profile=tools")
    assert "admin: it stays as it is" in desk.deploy()
    write(desk.folder, {"data/main": "2"})
    assert "its next start would undo your edits in the volume shop.data-dir" in desk.deploy(status=2)
    desk.deploy("--no-profile=tools")
    assert desk.live() == {"main": "2"}


def test_a_no_holds_while_the_profile_of_a_service_with_the_mount_is_off(desk: Workstation) -> None:
    desk.begin(DATA)
    desk.share_mount()
    write(desk.folder, LOCAL_RUN)
    desk.deploy("--profile=tools", "--keep-live=./data")
    assert "are not shipped" in desk.deploy()
    assert desk.live() == LIVE


def test_the_live_version_of_a_file_is_not_that_of_a_service_whose_profile_is_off(desk: Workstation) -> None:
    desk.begin({"state": "real"}, ignored="state", mount="./state:/state")
    desk.share_mount()
    desk.deploy("--profile=tools")
    write(desk.folder, {"state": "better"})
    desk.accept()
    desk.assert_unchanged()
    desk.clone()
    desk.share_mount()
    desk.assert_unchanged()
    assert desk.live_file() == "better"
