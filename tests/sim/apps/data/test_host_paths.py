"""``volume replicate`` of a host path and ``--adopt-path``: the data moves once, and nothing returns to the original."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from actors.operator.verbs.backups.app_backup import INVENTORY, RELEASE
from argosy_core.rules.apps.restore_record import RESTORES, RestoreRecord
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.records import key_of
from kernel.ports.protocols import VolumeError
from kernel.sim import Faults, World

from .... import docker_compose
from ...files.site import act_as
from ...ports.processes import SimHandle
from ...ports.volumes import SimVolumes
from ...shell import in_front_of
from ...storage.volume_site import VolumeSite
from ..shop import exit_with
from .test_data import IMAGE, Author, pinned

PATH, VOLUME, PIN = "/srv/shop/data", "shop.path.srv.shop.data", "shop.path-srv-shop-data"
MOUNT = f"{PATH}:/data"
NEW_IMAGE = IMAGE.replace("a" * 64, "b" * 64)


class Site(Author):
    """Three machines, of which m2 has the directory.  It records what each started container has at /data."""

    def __init__(self, stage: VolumeSite, shell: Any, folder: Path, patch: pytest.MonkeyPatch) -> None:
        super().__init__(shell, folder)
        self.stage, self.patch = stage, patch
        self.mounted: list[str] = []
        self.fails = False
        self.data["m2"][PATH] = b"rows"
        run = SimHandle.run

        def run_and_record(handle: SimHandle, step: str, command: Any) -> None:
            run(handle, step, command)
            if isinstance(command, ContainerRun) and (shim := handle._shim) is not None:
                binds = command.create["HostConfig"].get("Binds") or ()
                self.mounted += [bind.split(":")[0] for bind in binds if bind.split(":")[1] == "/data"]
                if self.fails:
                    stage.world.call_later(0.3, lambda main=shim.main: exit_with(1, shim, main))

        patch.setattr(SimHandle, "run", run_and_record)

    def start(self, **services: Any) -> None:
        self.write(**(services or {"web": MOUNT}))
        self.deploy()
        assert self.mounted[-1] == PATH

    def convert(self, name: str = PATH) -> str:
        self.mounted.clear()
        return self.shell.ok("volume", "replicate", name)

    def refused(self, *words: str) -> str:
        result = self.shell.run(*words)
        assert result.exit_code, result.output
        return result.output

    def volumes(self) -> list[str]:
        return sorted(row["volume"] for row in self.shell.ask("volume.list", {}))

    def problems(self) -> dict[str, Any]:
        return {problem["id"]: problem for problem in json.loads(self.shell.run("doctor", "--json").stdout)["problems"]}

    def stored(self) -> bytes:
        return self.stage.storage.volumes[self.stage.record(VOLUME).name].data


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    monkeypatch.setattr("argosy.cli.output.volume_progress.POLL_S", 0)
    monkeypatch.setenv("ARGOSY_COMPOSE", str(docker_compose.program()))
    with World(1, Faults()) as world:
        stage = VolumeSite(world, is_enabled=False, before=lambda fleet: setattr(fleet, "has_engines", True))
        with in_front_of(stage.fleet) as shell:
            yield Site(stage, shell, tmp_path / "shop", monkeypatch)


def test_the_command_that_doctor_advises_lets_the_service_fail_over_with_its_data(shop: Site) -> None:
    shop.stage.enable()
    shop.start(web=MOUNT, reader=f"{PATH}/:/data:ro")
    problems = shop.problems()
    assert problems["not-replicated/shop"]["fix"] == problems[f"no-backup/{PIN}"]["fix"]
    output = shop.convert(problems["not-replicated/shop"]["fix"].removeprefix("argosy volume replicate "))
    assert f"shop now mounts the replicated volume {VOLUME}" in output and f"{PATH} on m2 is kept" in output
    assert shop.stored() == shop.data["m2"][PATH] == b"rows"
    assert shop.volumes() == [VOLUME] and "not-replicated/shop" not in shop.problems()
    assert "nothing to change" in shop.deploy()
    assert f"moves {PATH} into a volume" in shop.shell.ok("app", "releases", "shop")
    shop.stage.machine("m2").crash(power=True)
    shop.stage.wait(lambda: len(shop.mounted) == 4, 90)
    assert PATH not in shop.mounted and shop.machines()["web"] == shop.machines()["reader"] != "m2"


def test_without_storage_the_volume_is_local_and_can_be_cloned_and_replicated_later(shop: Site) -> None:
    shop.start(web=pinned("m2", MOUNT))
    assert f"the local volume {VOLUME}" in shop.convert()
    assert shop.data["m2"][VOLUME] == b"rows" and shop.mounted == [VOLUME]
    shop.shell.ok("app", "clone", "shop", "trial")
    assert shop.data["m2"]["trial.path.srv.shop.data"] == b"rows"
    shop.write(web=pinned("m2", MOUNT) | {"image": NEW_IMAGE})
    shop.deploy("--name", "trial")
    assert shop.mounted[-1] == "trial.path.srv.shop.data"
    shop.data["m2"][VOLUME] = b"newer"
    shop.stage.enable()
    shop.convert()
    assert shop.stored() == b"newer"


def test_what_is_written_until_the_service_stops_is_in_the_volume(shop: Site) -> None:
    shop.start()
    copy, running = SimVolumes.copy_path, []

    def copy_and_write(volumes: SimVolumes, *args: Any) -> None:
        copy(volumes, *args)
        running.append(bool(shop.machines()))
        shop.data["m2"][PATH] += b"+" if shop.machines() else b""

    shop.patch.setattr(SimVolumes, "copy_path", copy_and_write)
    shop.convert()
    assert running == [True, False] and shop.data["m2"][VOLUME] == b"rows+"


def test_no_deployment_or_rollback_returns_to_the_directory(shop: Site) -> None:
    shop.start()
    shop.write(web={"volumes": [MOUNT], "image": NEW_IMAGE})
    shop.deploy()
    shop.convert()
    assert "leaves its data behind" not in shop.shell.ok("app", "rollback", "shop", "--to", "1")
    assert f"the volume {VOLUME} is mounted instead of {PATH}" in shop.deploy("--verbose")
    shop.write(web={})
    shop.deploy()
    shop.shell.ok("app", "rollback", "shop", "--to", "1")
    shop.shell.ok("app", "remove", "shop")
    shop.write(web=MOUNT)
    shop.deploy()
    assert shop.mounted == [VOLUME] * 5

    for other in (f"{PATH}/a,b", "/srv/shop"):
        shop.write(web=MOUNT, files=f"{other}:/files")
        assert f"mounts {other}, and would not see the data of {PATH}" in shop.run(1, "deploy")

    shop.shell.ok("app", "remove", "shop", "--volumes")
    shop.write(web=MOUNT)
    assert f"{PATH} on m2 was copied into a volume earlier" in shop.refusal()
    shop.deploy("--adopt-from", "m2")
    assert shop.mounted[-1] == PATH


def test_a_unit_that_gets_its_old_file_by_hand_does_not_start(shop: Site, tmp_path: Path) -> None:
    shop.start()
    (old := tmp_path / "shop-web.service").write_text(shop.shell.ok("unit", "cat", "shop-web"))
    shop.convert()
    shop.shell.ok("unit", "destroy", "shop-web")
    shop.shell.run("unit", "start", "--no-block", old)
    shop.stage.world.run(10)
    assert shop.mounted == [VOLUME] and not shop.machines()
    assert f"whose data has moved to the volume {VOLUME}" in shop.shell.run("unit", "why", "shop-web").output


def test_a_service_that_fails_on_the_volume_does_not_go_back(shop: Site) -> None:
    shop.start()
    shop.mounted.clear()
    shop.fails = True
    assert "shop has failed with the volume" in shop.refused("volume", "replicate", PATH)
    shop.fails = False
    shop.deploy()
    assert set(shop.mounted) == {VOLUME} and shop.machines() == {"web": "m2"}


@pytest.mark.parametrize(("has_storage", "fails_live"), [(True, True), (True, False), (False, False)])
def test_a_copy_that_fails_leaves_the_service_on_its_directory(shop: Site, has_storage: bool, fails_live: bool) -> None:
    if has_storage:
        shop.stage.enable()
    shop.start()
    copy = SimVolumes.copy_path

    def fail(volumes: SimVolumes, volume: str, operation: str, path: str, mount: str, is_live: bool, _: str) -> None:
        if is_live == fails_live:
            raise VolumeError("No space left on device")

    shop.patch.setattr(SimVolumes, "copy_path", fail)
    assert "No space left on device; the data is unchanged" in shop.refused("volume", "replicate", PATH)
    assert shop.machines() == {"web": "m2"} and shop.mounted == [PATH] * (1 if fails_live else 2)
    assert "nothing to change" in shop.deploy()
    shop.patch.setattr(SimVolumes, "copy_path", copy)
    shop.stage.world.run(30)
    shop.convert()
    assert (shop.stored() if has_storage else shop.data["m2"][VOLUME]) == b"rows"


@pytest.mark.parametrize("phase", ["copying", "switching", "done"])
@pytest.mark.parametrize("victim", ["leader", "home"])
def test_a_crash_at_any_step_ends_with_the_data_in_the_place_that_is_mounted(
    shop: Site, victim: str, phase: str
) -> None:
    shop.stage.enable()
    shop.start()
    fleet = shop.stage.fleet
    operation = fleet.do("volume.replicate", volume=PATH)["id"]
    while (
        f'"phase":"{phase}"'.encode() not in shop.stage.live[f"/_argosy/volume-operations/{operation}".encode()].value
    ):
        shop.stage.world.run(0.005)
    machine = fleet.leader() if victim == "leader" else shop.stage.machine("m2")
    machine.crash(power=True)
    shop.stage.world.run(25)
    machine.start()
    shop.stage.world.run(10)
    shop.stage.wait(lambda: fleet.do("app.releases", name="shop")[-1]["ended"] and shop.machines(), 120)
    is_done = fleet.do("volume.operation", id=operation)["phase"] == "done"
    assert is_done or (victim, phase) in (("home", "copying"), ("home", "switching")) or machine.name == "m2"
    assert (shop.mounted[-1] != PATH) == is_done
    assert not is_done or shop.stored() == b"rows"
    assert "nothing to change" in shop.deploy()


def test_paths_that_are_not_the_applications_own_are_refused(shop: Site, tmp_path: Path) -> None:
    shop.data["m2"] |= {"/etc/shop": b"x", "/srv/a": b"x", "/srv/a/b": b"x"}
    shop.start(web="/etc/shop:/etc/shop /srv/a:/a /srv/a/b:/b /srv/none:/none " + MOUNT)
    (other := tmp_path / "report.service").write_text(
        f"[Container]\nImage={IMAGE}\nNetwork=none\nVolume=/srv/shop:/in:ro\n[X-Fleet]\nMachineID=m2\n"
    )
    shop.shell.ok("unit", "start", other)
    for path, why in {
        "/etc/shop": "is a system directory",
        "/srv/a/b": "name /srv/a instead, which takes both",
        "/srv/none": "/srv/none on m2 does not exist",
        "/srv/typo": "no application mounts /srv/typo",
        PATH: "is also used by report.service",
    }.items():
        assert why in shop.refused("volume", "replicate", path)
    assert len(shop.shell.ask("app.releases", {"name": "shop"})) == 1


@pytest.mark.parametrize("is_running", [False, True])
def test_nested_directories_become_one_volume(shop: Site, is_running: bool) -> None:
    inner = f"{PATH}/uploads"
    shop.write(web=MOUNT, files=f"{inner}:/files:z")
    command = ("app", "deploy", str(shop.folder), "--adopt-path", inner, "--adopt-path", PATH)
    if is_running:
        shop.deploy()
        command = ("volume", "replicate", PATH)
    assert f"{inner} is mounted too, and does not exist" in shop.refused(*command)
    shop.data["m2"][inner] = b"pictures"
    with shop.patch.context() as patch:
        patch.setattr("argosy_core.rules.unitfile.container.devices.SUBPATH_SINCE", 99)
        assert "subpath needs Docker Engine 99" in shop.refused(*command)
    shop.shell.ok(*command)
    assert shop.volumes() == [VOLUME] and shop.data["m2"][VOLUME] == b"rows"
    assert f"Volume={VOLUME}:/files:subpath=uploads,nocopy" in shop.shell.ok("unit", "cat", "shop-files")
    assert "nothing to change" in shop.deploy() and "nothing to change" in shop.deploy("--adopt-path", inner)


def test_a_later_inner_path_is_not_taken_from_the_machine_without_a_warning(shop: Site) -> None:
    shop.start()
    shop.convert()
    shop.write(web=f"{MOUNT} {PATH}/uploads:/files")
    assert f"warning: {PATH}/uploads is mounted from the volume {VOLUME}" in shop.deploy()
    shop.write(web={"volumes": [MOUNT, f"{PATH}/uploads:/files"], "image": NEW_IMAGE})
    assert "is mounted from the volume" not in shop.deploy()


def test_an_inner_path_whose_data_has_moved_on_is_copied_only_on_request(shop: Site) -> None:
    shop.start()
    shop.convert()
    shop.shell.ok("app", "remove", "shop")
    shop.data["m2"]["/srv/shop"] = b"all"
    shop.write(web=f"{MOUNT} /srv/shop:/all")
    options = ("--name", "store", "--adopt-path", "/srv/shop")
    assert f"{PATH} was copied into {VOLUME} earlier" in shop.refusal(*options)
    shop.deploy(*options, "--adopt-again")
    assert shop.data["m2"]["store.path.srv.shop"] == b"all"


def test_doctor_reports_a_write_to_the_original(shop: Site) -> None:
    shop.start()
    shop.convert()
    assert f"stale-path/{VOLUME}/m2" not in shop.problems()
    shop.data["m2"][PATH] = b"written by cron"
    assert shop.problems()[f"stale-path/{VOLUME}/m2"]["fix_on"] == "m2"


@pytest.mark.parametrize("has_storage", [True, False])
def test_a_first_deployment_copies_the_directory_of_the_one_machine_that_has_data(
    shop: Site, has_storage: bool
) -> None:
    if has_storage:
        shop.stage.enable()
    shop.write(web=f"{MOUNT} /srv/shop/new:/new")
    options = "--adopt-path", PATH, "--adopt-path", "/srv/shop/new/"
    assert "no service mounts /srv/typo" in shop.run(2, "deploy", "--adopt-path", "/srv/typo")
    shop.data["m1"][PATH] = b"other rows"
    assert f"several machines: {PATH} on m1, {PATH} on m2" in shop.refusal(*options)
    shop.data["m1"][PATH] = b""
    plan = shop.run(1, "plan", *options)
    assert f"{PATH} on m2 is copied into {VOLUME}, and kept" in plan and not shop.volumes()
    assert "no data was found in /srv/shop/new, so the volume shop.path.srv.shop.new starts empty" in plan
    shop.deploy(*options)
    assert (shop.stored() if has_storage else shop.data["m2"][VOLUME]) == b"rows"
    assert shop.volumes() == [VOLUME, "shop.path.srv.shop.new"] and PATH not in shop.mounted
    assert "nothing to change" in shop.deploy() and "nothing to change" in shop.deploy(*options)


def test_a_first_deployment_notices_that_compose_has_run_again_since_the_copy(shop: Site) -> None:
    shop.write(web=MOUNT)
    shop.fails = True
    shop.run(1, "deploy", "--adopt-path", PATH)
    shop.fails = False
    shop.data["m2"][PATH] = b"newer rows"
    assert f"{PATH} on m2 has changed since it was copied" in shop.run(1, "deploy", "--adopt-path", PATH)
    shop.shell.ok("app", "remove", "shop", "--volumes")
    shop.deploy("--adopt-path", PATH)
    assert shop.data["m2"][VOLUME] == b"newer rows"


def test_only_administrators_convert_and_operators_keep_the_volume(shop: Site) -> None:
    shop.start(web=MOUNT, worker={})
    assert f"run 'argosy volume replicate {PATH}'" in shop.run(1, "deploy", "--adopt-path", PATH)
    as_administrator = shop.shell.relay
    act_as(shop.shell, role="operator", applications=["shop"])
    assert "administrator" in shop.refused("volume", "replicate", PATH)
    assert "only administrators can turn" in shop.run(1, "deploy", "--adopt-path", PATH)
    as_operator, shop.shell.relay = shop.shell.relay, as_administrator
    shop.convert()
    shop.shell.relay = as_operator
    shop.write(web={"volumes": [MOUNT], "image": NEW_IMAGE}, worker={})
    shop.deploy()
    assert shop.mounted == [VOLUME, VOLUME]


def test_a_restored_backup_from_before_the_conversion_keeps_the_volume(shop: Site) -> None:
    shop.start()
    saved = shop.shell.ask(INVENTORY.name, {"name": "shop"})["contents"]
    shop.write(web={"volumes": [MOUNT], "image": NEW_IMAGE})
    shop.deploy()
    shop.convert()
    request = RestoreRecord("bbbb", "someone", after_release=3, seen=2.0**40)
    shop.stage.store(key_of(RESTORES, "shop"), request)
    shop.shell.ask(RELEASE.name, {"name": "shop", "contents": saved})
    shop.stage.wait(lambda: len(shop.mounted) == 2)
    assert shop.mounted == [VOLUME, VOLUME]


def test_a_conversion_says_what_a_program_that_does_not_sync_can_still_lose(shop: Site) -> None:
    shop.start(web=MOUNT, other="files:/uploads", db="rows:/var/lib/postgresql/data")
    shop.stage.enable()
    shop.shell.ok("storage", "configure", "--no-sync")
    for name, is_warned in ((PATH, True), ("shop.files", True), ("shop.rows", False)):
        result = shop.shell.run("volume", "replicate", name)
        assert result.exit_code == 0, result.output
        assert ("sync: true" in result.stderr) is is_warned
