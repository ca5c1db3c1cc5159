"""Snapshots before releases, and ``app rollback --data``, through the command line in front of a simulated cluster."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from click.testing import Result

from actors.volume_worker import VolumeWorker
from argosy_core.rules.records import key_of
from argosy_core.rules.storage import snapshots
from argosy_core.rules.storage.volumes import REPLICATED, ReplicatedVolume
from kernel.ports.protocols import VolumeError
from kernel.ports.replicated import StorageError, Usage
from kernel.sim import Faults, World

from ..apps.shop import MIGRATE, Shop, arguments, container, exit_with, service
from ..files.site import act_as
from ..ports.pauses import SimPauses
from ..ports.processes import SimHandle
from ..ports.replicated import SimReplicated, SimVolume
from ..shell import Shell, in_front_of
from .volume_site import VolumeSite

ROWS, FILES = "shop.rows", "shop.files"
AFTER_DB = "[X-Argosy]\nStartAfter=shop-db.service\n"


def mounting(tag: str, volume: str, more: str = "") -> str:
    return container(tag, f"{more}\n[Container]\nVolume={volume}:/data\n[Service]\nRestart=always\n")


def files(web: str, storage: str = "block", **more: str) -> dict[str, str]:
    db = mounting("1", ROWS, "Affinity=machine=m2")
    return {
        "db": db,
        "web": mounting(web, FILES, f"Affinity=machine=m3\nVolumeStorage={FILES} {storage}\n{AFTER_DB}"),
        **more,
    }


class Case:
    """The image ``migrates`` rewrites both volumes and fails; all others fail on what it has written."""

    def __init__(self, site: VolumeSite, shell: Shell, patch: pytest.MonkeyPatch) -> None:
        self.site, self.shell, self.shop, self.patch = site, shell, Shop(site, patch), patch
        self.migrates = True
        run = SimHandle.run

        def run_image(handle: SimHandle, step: str, command: Any) -> None:
            run(handle, step, command)
            if (shim := handle._shim) is not None and shim.unit == "shop-web.service" and shim.main is not None:
                if self.migrates and command.create["Image"].endswith(":migrates"):
                    self.write(b"migrated")
                if self._read(ROWS) == b"migrated":
                    site.world.call_later(0.3, lambda main=shim.main: exit_with(1, shim, main))

        patch.setattr(SimHandle, "run", run_image)

    def write(self, data: bytes) -> None:
        for volume in (ROWS, FILES):
            if local := self._machines_with(volume):
                local[0][volume] = data
            else:
                self._stored(volume).data = data

    def data(self) -> list[bytes]:
        return [self._read(volume) for volume in (ROWS, FILES)]

    def _read(self, volume: str) -> bytes:
        return local[0][volume] if (local := self._machines_with(volume)) else self._stored(volume).data

    def _machines_with(self, volume: str) -> list[dict[str, bytes]]:
        return [data for data in self.site.fleet.data.values() if volume in data]

    def _stored(self, volume: str) -> SimVolume:
        """It is called in the middle of the simulation, so it must not wait for a leader."""
        views = (one.host.raft.view for one in self.site.fleet.machines if one.alive and one.host.raft.view is not None)
        store = max((view.store for view in views), key=lambda store: store.revision)
        return self.site.storage.volumes[ReplicatedVolume.load(store.live[key_of(REPLICATED, volume)].value).name]

    def start(self, storage: str = "block", **more: str) -> None:
        assert not self.shop.outcome(files("1", storage, **more))
        if storage == "local":
            self.site.fleet.data[self.site.where("shop-web")][FILES] = b""
        self.write(b"good")
        self.site.world.run(6)  # until the volumes are measured

    def roll_back(self, *options: str) -> Result:
        return self.shell.run("app", "rollback", "shop", "--data", *options)

    def labels(self, volume: str = ROWS) -> list[str]:
        return [row["snapshot"] for row in self.site.fleet.do("volume.snapshots", volume=volume)]

    def problems(self, kind: str = "release-failed") -> list[dict[str, Any]]:
        return [one for one in self.site.fleet.do("troubles")["troubles"] if one["kind"] == kind]

    def runs(self, web: str, data: bytes) -> bool:
        running = self.shop.running()
        return (self.shop.status()["state"], running["web"], self.data()) == ("running", web, [data] * 2)

    def report_usage(self, used: int, of_snapshots: int = 0) -> None:
        self.patch.setattr(SimReplicated, "usage", lambda port, volume: Usage(port._mounted(volume).size, used))
        self.patch.setattr(
            SimReplicated,
            "snapshots",
            lambda port, volume: [(name, of_snapshots or used) for name in sorted(port._find(volume).snapshots)],
        )
        self.site.world.run(8)


@pytest.fixture
def case(monkeypatch: pytest.MonkeyPatch) -> Iterator[Case]:
    with World(1, Faults()) as world:
        site = VolumeSite(world, before=lambda fleet: setattr(fleet, "has_engines", True))
        with in_front_of(site.fleet) as shell:
            yield Case(site, shell, monkeypatch)
        assert not site.storage.violations


@pytest.mark.parametrize("storage", ["block", "shared"])
def test_one_command_undoes_a_release_that_migrates_and_fails_and_another_undoes_that(case: Case, storage: str) -> None:
    case.start(storage)
    began = case.site.world.now
    assert case.shop.outcome(files("migrates", storage))
    status = case.shop.status()
    assert case.site.world.now - began < 60 and "shop-web.service" in status["releases"][-1]["relapse"]
    assert status["way_back"].endswith("'argosy app rollback shop --data --before 2'")
    (problem,) = case.problems()
    assert (problem["severity"], problem["fix"]) == ("critical", "argosy app rollback shop --data --before 2")
    assert "release 2 of shop is live, but does not work" in problem["summary"]
    assert case.data() == [b"migrated"] * 2, "data is never rolled back automatically"
    assert case.shop.outcome(files("2", storage)), "a second attempt takes snapshots of the damaged data"

    result = case.roll_back()
    assert result.exit_code == 0 and case.runs("1", b"good"), result.output
    assert "from before release 2" in result.output and "all writes since Nov 1" in result.output
    assert "will be undone" in result.output and "will be lost" not in result.output
    assert "'argosy app rollback shop --data --before 4' brings it back" in result.output
    assert case.problems() == []
    case.write(b"newer")
    assert "the old release 2 fails too" in case.roll_back("--before", "4").output
    assert case.data() == [b"migrated"] * 2
    assert case.roll_back("--before", "5").exit_code == 0 and case.runs("1", b"newer")


def test_a_live_release_is_undone_without_its_job_and_no_unit_sees_data_of_two_moments(case: Case) -> None:
    timed = {"report": service(), "report.timer": "[Timer]\nOnCalendar=yearly\n", "cron@": service()}
    case.start(migrate=MIGRATE.format("1"), **timed)
    assert not case.shop.outcome(files("2", migrate=MIGRATE.format("2"), extra=service(), **timed))
    case.write(b"bad")
    case.shop.started.clear()
    assert case.roll_back("--no-block").exit_code == 0

    def has_ended() -> bool:
        assert len(set(case.data())) == 1 or not case.shop.running()
        return case.data() == [b"good"] * 2

    assert case.site.world.run_until(has_ended, 60) and not case.shop.running()
    assert not case.shop.ended()["reason"] and case.runs("1", b"good")
    assert sorted(case.shop.started) == ["cron@1 1", "cron@2 1"]
    assert "extra" not in case.shop.running() and case.shop.states()["report.timer"] == "running"


def test_a_plain_rollback_that_fails_on_newer_data_names_the_way_back(case: Case) -> None:
    case.start()
    assert not case.shop.outcome(files("2"))
    case.write(b"migrated")
    assert "'argosy app rollback shop --data --before 2'" in case.shell.run("app", "rollback", "shop").output
    assert case.roll_back().exit_code == 0 and case.runs("1", b"good")


def test_all_units_are_paused_while_the_snapshots_are_taken(case: Case) -> None:
    case.start()
    take, paused = SimReplicated.take_snapshot, []

    def take_snapshot(port: SimReplicated, *args: Any) -> None:
        paused.append(sorted(unit for units, _ in case.site.storage.paused.values() for unit in units))
        take(port, *args)

    case.patch.setattr(SimReplicated, "take_snapshot", take_snapshot)
    plan = case.shop.release(files("2"))
    assert not case.shop.ended()["reason"] and "changes an image, so it first takes a snapshot" in str(plan["notes"])
    assert paused == [["shop-db.service", "shop-web.service"]] * 2 and not case.site.storage.paused
    assert case.labels() == case.labels(FILES) == ["before-release-2"]
    assert not case.shop.outcome(files("2", other=service())) and case.labels() == ["before-release-2"]
    assert "there is no copy of shop.files, shop.rows from before release 3" in case.roll_back().output
    assert case.roll_back("--to", "1").exit_code == 0


def test_snapshots_of_two_moments_are_not_used_together(case: Case) -> None:
    def refuse(*_: object) -> None:
        raise VolumeError("this machine restricts ptrace(2)")

    case.start()
    case.patch.setattr(SimPauses, "begin", refuse)
    assert not case.shop.outcome(files("2"))
    assert "restricts ptrace" in case.shop.releases()[-1]["warning"]
    assert "cannot be used together" in case.roll_back().output and case.runs("2", b"good")


def test_a_release_goes_on_without_room_or_an_answer_and_late_snapshots_are_deleted(case: Case) -> None:
    def take_late(port: SimReplicated, volume: Any, name: str) -> None:
        case.site.world.call_later(30, lambda: port._find(volume).snapshots.update({name: b"too late"}))
        raise StorageError("the storage did not answer")

    case.start()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(SimReplicated, "take_snapshot", take_late)
        assert not case.shop.outcome(files("2"))
    assert "has no snapshots, because the storage did not answer" in case.shop.releases()[-1]["warning"]
    case.site.world.run(30)
    stored = case.site.storage.volumes[case.site.record(ROWS).name]
    assert stored.snapshots
    case.site.fleet.leader().crash()
    case.site.wait(lambda: not stored.snapshots, 90)


def test_snapshots_before_new_images_yield_and_displace_none_before_a_job(case: Case) -> None:
    """The room is 4G, and each volume has 1G."""
    case.start(migrate=MIGRATE.format("1"))
    case.report_usage(300 << 20)
    assert not case.shop.outcome(files("1", migrate=MIGRATE.format("2")))
    for tag in "3456":
        assert not case.shop.outcome(files(tag, migrate=MIGRATE.format("2")))
    case.site.wait(lambda: case.labels() == [f"before-release-{number}" for number in (2, 5, 6)], 30, case.labels)
    case.site.fleet.do("volume.resize", volume=ROWS, size=(1024 + 500) << 20)
    case.site.wait(lambda: case.labels() == case.labels(FILES) == ["before-release-2", "before-release-6"])
    case.site.fleet.do("volume.resize", volume=ROWS, size=(1024 + 1000) << 20)
    case.site.wait(lambda: case.labels() == ["before-release-2"])
    assert not case.shop.outcome(files("7", migrate=MIGRATE.format("2")))
    assert "no room" in case.shop.releases()[-1]["warning"] and case.labels() == ["before-release-2"]

    refused = case.roll_back("--before", "2")
    assert "nothing was stopped" in refused.output and "--no-keep" in refused.output
    case.write(b"bad")
    result = case.roll_back("--before", "2", "--no-keep")
    assert result.exit_code == 0 and case.runs("1", b"good") and "will be lost" in result.output


def test_they_yield_to_a_backup_and_the_copy_from_a_restore_only_to_a_volume_that_fills_up(case: Case) -> None:
    case.start()
    case.report_usage(450 << 20)
    assert not case.shop.outcome(files("2")) and case.roll_back().exit_code == 0
    case.site.world.run(15)
    name = snapshots.name_for(snapshots.BACKUP, "1", case.site.fleet.machines[0].wall())
    for volume in (ROWS, FILES):
        for action in ("size", "take"):
            case.site.fleet.do("host.volume-snapshot", volume=volume, snapshot=name, action=action)
    case.site.wait(lambda: [one.split("-")[1] for one in case.labels()] == ["restore", "1"], 30, case.labels)
    assert case.problems("volume-full") == []

    case.site.fleet.do("host.volume-snapshot", volume=FILES, snapshot=name, action="return")
    case.site.fleet.do("host.volume-snapshot", volume=ROWS, snapshot=name, action="return")
    case.site.wait(lambda: len(case.labels()) == len(case.labels(FILES)) == 1)
    case.site.fleet.do("volume.resize", volume=FILES, size=(1024 + 900) << 20)
    case.report_usage(800 << 20, 450 << 20)
    assert case.site.record(ROWS).size == 1 << 30 and len(case.labels() + case.labels(FILES)) == 2
    case.report_usage(1000 << 20, 450 << 20)
    case.site.wait(lambda: case.site.record(ROWS).size > 1 << 30)
    assert len(case.labels() + case.labels(FILES)) == 1
    (problem,) = (one for one in case.problems("volume-full") if "deleted early" in one["summary"])
    assert f"{ROWS} was about to fill up" in problem["reason"]


def test_volumes_of_other_applications_are_left_out_and_a_local_one_is_refused(case: Case) -> None:
    case.start("local")
    plan = case.shop.release(files("2", "local"))
    (line,) = (note for note in plan["notes"] if "cannot be rolled back" in note)
    assert f"--data --before 2 --leave {FILES}' restores" in str(plan["notes"])
    assert FILES in line and "argosy app backup shop REPOSITORY" in line and not case.shop.ended()["reason"]
    case.write(b"bad")
    runs = case.site.runs("shop-db")
    refused = case.roll_back()
    assert refused.exit_code == 1 and f"nothing was stopped, because there is no copy of {FILES}" in refused.output
    assert case.site.runs("shop-db") == runs

    other = mounting("1", FILES).replace("Application=shop", "Application=blog")
    case.site.fleet.do("app.deploy", name="blog", files=[{"name": "blog-web.service", "content": other}])
    case.site.wait(lambda: case.site.where("blog-web"))
    runs, result = case.site.runs("blog-web"), case.roll_back()
    assert result.exit_code == 0 and f"left out: {FILES}: blog uses it too" in result.output
    assert case.data() == [b"good", b"bad"] and case.site.runs("blog-web") == runs


def test_only_administrators_roll_data_back(case: Case) -> None:
    case.start()
    assert not case.shop.outcome(files("2"))
    case.write(b"newer")
    act_as(case.shell, role="operator", applications=["shop"])
    assert "administrator" in case.roll_back().output and case.runs("2", b"newer")


def test_a_release_that_hangs_is_canceled_for_the_rollback(case: Case) -> None:
    case.start()
    case.shop.release(files("migrates"))
    assert case.site.world.run_until(lambda: case.data()[0] == b"migrated", 30)
    assert case.roll_back().exit_code == 0 and case.runs("1", b"good")


def roll_back_without_files(case: Case, method: str) -> None:
    """A method of the storage fails for one of the two volumes."""
    real = getattr(SimReplicated, method)

    def failing(port: SimReplicated, volume: Any, name: str) -> None:
        if volume.name.startswith(FILES):
            raise StorageError("Input/output error")
        real(port, volume, name)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(SimReplicated, method, failing)
        result = case.roll_back()
    assert result.exit_code == 1 and "Input/output error" in result.output
    case.site.world.run(10)


def test_a_copy_that_cannot_be_prepared_stops_nothing(case: Case) -> None:
    case.start()
    assert not case.shop.outcome(files("2"))
    case.write(b"bad")
    runs = case.site.runs("shop-db")
    roll_back_without_files(case, "clone")
    assert case.runs("2", b"bad") and case.site.runs("shop-db") == runs and len(case.site.storage.volumes) == 2
    assert case.roll_back().exit_code == 0 and case.runs("1", b"good")


@pytest.mark.parametrize("is_repeated", [True, False])
def test_nothing_runs_on_half_of_a_rollback_until_it_is_finished_or_given_up(case: Case, is_repeated: bool) -> None:
    case.start()
    assert not case.shop.outcome(files("2"))
    case.write(b"bad")
    for method in ("take_snapshot", "clone"):
        roll_back_without_files(case, method)
        assert [(one["severity"], one["fix"]) for one in case.problems()] == [
            ("critical", "argosy app rollback shop --data --before 2")
        ]
    for verb, args in (("deploy", arguments(files("3"))), ("rollback", {}), ("start", {}), ("backup-inventory", {})):
        assert "do not fit each other" in case.shop.refusal(f"app.{verb}", **{"name": "shop", **args})
    assert not case.shop.running()
    if is_repeated:
        assert case.roll_back().exit_code == 0 and case.runs("1", b"good")
    result = case.roll_back("--before", "5" if is_repeated else "3")
    assert result.exit_code == 0 and case.runs("2", b"bad") and not case.problems(), result.output


def test_a_relapse_that_was_repaired_by_hand_is_neither_blamed_nor_returned_to(case: Case) -> None:
    case.start()
    assert case.shop.outcome(files("migrates"))
    case.migrates = False
    for volume in (FILES, ROWS):
        case.shell.run("volume", "restore", volume, "--snapshot", "before-release-2")
    case.site.wait(lambda: not case.shop.releases()[-1]["relapse"], 120)
    case.write(b"orders")
    assert not case.shop.outcome(files("3"))
    case.write(b"bad")
    assert case.roll_back().exit_code == 0 and case.runs("migrates", b"orders")


def test_a_release_without_copies_is_not_undone_with_those_of_an_earlier_attempt(case: Case) -> None:
    case.start()
    assert case.shop.outcome(files("2", other=service("bad")))
    case.write(b"orders")
    assert not case.shop.outcome(files("1", other=service()))
    assert "--before 2 chooses another moment" in case.roll_back().output and case.runs("1", b"orders")


@pytest.mark.parametrize("fails", [False, True])
def test_slow_storage_pauses_the_units_once_and_fails_no_release(case: Case, fails: bool) -> None:
    real, pauses, begin = VolumeWorker._on_storage, set(), SimPauses.begin

    async def slow(worker: VolumeWorker, work: Any) -> Any:
        await worker.sleep(12)
        if fails and case.site.world.now < began + 20:
            raise StorageError("the storage did not answer")
        return await real(worker, work)

    case.start()
    began = case.site.world.now
    case.patch.setattr(VolumeWorker, "_on_storage", slow)
    case.patch.setattr(SimPauses, "begin", lambda port, name, *more: pauses.add(name) or begin(port, name, *more))
    assert not case.shop.outcome(files("1", migrate=MIGRATE.format("1")))
    assert len(pauses) == 1 and "not of one moment" in case.shop.releases()[-1]["warning"]


def test_applications_that_share_a_volume_keep_each_others_snapshots(case: Case) -> None:
    case.start("shared")
    assert not case.shop.outcome(files("2", "shared"))
    for tag in "12":
        text = mounting(tag, FILES).replace("Application=shop", "Application=blog")
        case.site.fleet.do("app.deploy", name="blog", files=[{"name": "blog-web.service", "content": text}])
        case.site.world.run(25)
    assert len(case.labels(FILES)) == 2


@pytest.mark.parametrize("moment", ["clone", "set-aside"])
@pytest.mark.parametrize("victim", ["leader", "m2", "frozen", "gone"])
def test_a_rollback_survives_the_loss_of_a_machine(case: Case, moment: str, victim: str) -> None:
    case.start()
    assert not case.shop.outcome(files("2"))
    case.write(b"bad")
    reached, begin = [], VolumeWorker._begin
    case.patch.setattr(
        VolumeWorker, "_begin", lambda worker, step, key: reached.append(step.action) or begin(worker, step, key)
    )
    case.roll_back("--no-block")
    assert case.site.world.run_until(lambda: moment in reached, 30)
    machine = case.site.fleet.leader() if victim == "leader" else case.site.machine("m2")
    machine.pause(40) if victim == "frozen" else machine.crash(power=True)
    case.site.world.run(40)
    if victim not in ("frozen", "gone"):
        machine.start()
    case.site.world.run(10)
    if case.shop.ended(120)["reason"]:
        assert case.data() == [b"bad"] * 2 or not case.shop.running()
        assert case.roll_back().exit_code == 0
    case.site.wait(lambda: len(case.shop.running()) == 2, 60)
    assert case.runs("1", b"good")
