"""A mistaken restore of a local volume destroys nothing: the command line in front of a simulated cluster."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from click.testing import Result

from argosy_core.rules.backups import catalog
from argosy_core.rules.storage import snapshots
from kernel.ports.backups import Snapshot
from kernel.ports.protocols import VolumeError

from ..apps.shop import arguments, container, service
from ..files.site import give_engine, until
from ..ports.volumes import SimVolumes
from ..shell import Shell, open_shell

DATA, OTHER = "/var/lib/data", "/var/lib/other"
PARTS = [
    Snapshot("aaaa", DATA, 86400.0, unsafe="", series="app-shop"),
    Snapshot("bbbb", OTHER, 9e4, unsafe="", series="app-shop"),
]
MANIFEST = Snapshot(
    "cccc", catalog.MANIFEST, 1e5, series="app-shop", tags=tuple(catalog.manifest_tags(1, PARTS, False))
)
CONTENTS = {"aaaa": b"saved rows", "bbbb": b"other rows", "cccc": b"a manifest", "dddd": b"an image"}


class Case:
    def __init__(self, shell: Shell, folder: str = DATA, **more: str) -> None:
        self.shell, self.volume = shell, folder
        shell.ask("secret.set", {"name": "restic-password", "value": b"x"})
        listed = [*PARTS, MANIFEST, Snapshot("dddd", catalog.IMAGE, 1.0, series="app-shop")]
        shell.fleet.repositories["/backups"] = [(one, CONTENTS[one.id]) for one in listed]
        db = service(more=f"Affinity=machine=m1\n[Service]\nStateDirectory={folder.removeprefix('/var/lib/')}\n")
        shell.ask("app.deploy", arguments({"db": db, **more}))
        until(shell, lambda: shell.ask("app.status", {"name": "shop"})["state"] == "running")
        self.disk = shell.fleet.data["m1"]
        self.disk[folder] = b"today"

    def restore(self, snapshot: str, *options: str) -> Result:
        repository = [] if snapshots.is_name(snapshot) else ["/backups"]
        return self.shell.run("volume", "restore", self.volume, *repository, "--snapshot", snapshot, *options)

    def restored(self, snapshot: str, *options: str) -> str:
        result = self.restore(snapshot, *options)
        assert result.exit_code == 0, result.output
        return result.output

    def labels(self) -> list[str]:
        return [row["snapshot"] for row in self.shell.ask("volume.snapshots", {"volume": self.volume})]

    def kept(self) -> list[bytes]:
        return [data for name, data in self.disk.items() if name.endswith(":old")]

    def runs(self) -> dict[str, Any]:
        return {row["unit"][5:-8]: row["since_s"] for row in self.shell.ask("unit.list", {})}


@pytest.fixture
def shell(monkeypatch: pytest.MonkeyPatch) -> Iterator[Shell]:
    monkeypatch.setattr("argosy.cli.output.volume_progress.POLL_S", 0)
    with open_shell(1, 1) as opened:
        yield opened


def places(shell: Shell) -> list[tuple[str, str]]:
    return [(row["machine"], row["state"]) for row in shell.ask("volume.list", {})]


def test_the_id_of_an_applications_backup_stands_for_the_volumes_part(shell: Shell) -> None:
    case = Case(shell)
    assert "holds an image" in case.restore("dddd").output and case.disk[DATA] == b"today"
    assert f"backup aaaa has the data of {DATA} as of 1970-01-02 00:00:00" in case.restored("cccc")
    assert case.disk[DATA] == b"saved rows"
    case.disk[DATA] = b"today"
    shell.ask("volume.restore", {"volume": DATA, "repository": "/backups", "snapshot": "cccc"})  # as a client of 0.4.0
    until(shell, lambda: case.disk[DATA] == b"saved rows")


def test_an_applications_backup_without_the_volume_is_refused(shell: Shell) -> None:
    case = Case(shell, "/var/lib/third")
    result = case.restore("cccc")
    assert result.exit_code == 1 and f"has no volume /var/lib/third, only {DATA}, {OTHER}" in result.output
    assert case.disk == {"/var/lib/third": b"today"}


def test_another_volumes_backup_is_named_before_it_is_restored_and_the_printed_command_undoes_it(shell: Shell) -> None:
    case = Case(shell)
    said = case.restored("bbbb")
    assert said.index("another volume's data") < said.index("kept for 7 days") and case.disk[DATA] == b"other rows"
    for data in (b"today", b"other rows"):
        said = shell.run(*said.split("'argosy ")[1].split("'")[0].split()).output
        assert case.disk[DATA] == data and len(case.labels()) == 1, said
    assert case.kept() == [b"today"]


def test_the_data_from_before_the_first_of_many_restores_stays_until_its_time(shell: Shell, monkeypatch) -> None:
    case = Case(shell)
    for number in range(6):
        case.restored("aaaa")
        case.disk[DATA] = b"%d" % number
        shell.world.run(8)
    assert case.kept() == [b"today", b"2", b"3", b"4"] and len(case.labels()) == 4
    shell.ok("volume", "snapshots", DATA, "--delete", case.labels()[1])
    until(shell, lambda: case.kept() == [b"today", b"3", b"4"])
    monkeypatch.setattr(snapshots, "KEPT_S", 1.0)
    until(shell, lambda: case.disk == {DATA: b"5"} and not case.labels())


def test_the_data_that_an_undo_has_brought_back_is_again_the_first(shell: Shell) -> None:
    case = Case(shell)
    case.restored("bbbb")
    case.restored(case.labels()[0])
    for _ in range(5):
        shell.world.run(8)
        case.restored("aaaa")
    shell.world.run(8)
    assert case.kept().count(b"today") == 1 and len(case.kept()) == 5


def test_an_undo_that_fails_keeps_both(shell: Shell, monkeypatch) -> None:
    def failing(*args: Any) -> None:
        switch(*args)
        raise VolumeError("Input/output error")

    case, switch = Case(shell), SimVolumes.switch
    case.restored("aaaa")
    with monkeypatch.context() as patch:
        patch.setattr(SimVolumes, "switch", failing)
        assert "the data is unchanged" in case.restore(case.labels()[0]).output
    shell.world.run(15)
    assert (case.disk[DATA], case.kept()) == (b"saved rows", [b"today"])
    case.restored(case.labels()[0])
    assert case.disk[DATA] == b"today"


def test_a_restore_on_another_machine_is_undone_by_going_back(shell: Shell) -> None:
    case = Case(shell)
    case.restored("aaaa", "--machine", "a1")
    case.restored(case.labels()[0])
    assert places(shell) == [("m1", "ready"), ("a1", "left")]
    assert (case.disk[DATA], shell.fleet.data["a1"][DATA]) == (b"today", b"saved rows")


def test_kept_data_gives_way_to_services_but_not_to_another_restore(shell: Shell, monkeypatch) -> None:
    monkeypatch.setattr("tests.sim.ports.volumes.DISK_BYTES", 1000)
    case = Case(shell)
    case.restored("aaaa")
    case.restored("bbbb")
    case.disk["/var/lib/logs"] = bytes(930)
    assert "must stay free" in case.restore("aaaa").output
    shell.world.run(15)
    assert case.kept() == [b"today", b"saved rows"]
    case.disk["/var/lib/logs"] = bytes(960)
    until(shell, lambda: case.kept() == [b"today"])
    (problem,) = (one for one in shell.ask("troubles", {})["troubles"] if one["kind"] == "volume-full")
    assert "deleted early" in problem["summary"] and "on m1" in problem["reason"]
    case.restored(case.labels()[0])  # it needs no room
    assert case.disk[DATA] == b"today"


def test_no_keep_keeps_nothing(shell: Shell) -> None:
    case = Case(shell)
    assert "is deleted" in case.restored("bbbb", "--no-keep") and case.disk == {DATA: b"other rows"}


def test_kept_data_stays_on_its_machine_until_it_is_deleted_by_name(shell: Shell) -> None:
    case = Case(shell)
    case.restored("aaaa")
    release = f"argosy volume snapshots {DATA} --delete {case.labels()[0]}"
    for command in (["volume", "move", DATA, "a1"], ["machine", "retire", "m1", "--dry-run"]):
        result = shell.run(*command)
        assert result.exit_code == 1 and release in result.output, result.output
    shell.world.run(15)
    assert case.kept() == [b"today"]
    shell.ok(*release.split()[1:])
    shell.run("volume", "move", DATA, "a1")
    assert not case.disk and shell.fleet.data["a1"] == {DATA: b"saved rows"}


def test_a_drain_does_not_move_a_volume_away_from_its_kept_data(shell: Shell) -> None:
    for machine in shell.fleet.machines:
        give_engine(shell, machine)
    case = Case(
        shell, cache=container("1", "Affinity=machine=a1\nMovableVolumes=shop.c\n[Container]\nVolume=shop.c:/c\n")
    )
    case.volume = "shop.c"
    shell.fleet.data["a1"]["shop.c"] = b"cached"
    case.restored("aaaa")
    label = case.labels()[0]
    shell.ask("machine.drain", {"machine": "a1", "no_block": True})
    shell.world.run(30)
    assert case.labels() == [label] and b"cached" in shell.fleet.data["a1"].values()
    shell.ok("volume", "snapshots", "shop.c", "--delete", label)
    until(shell, lambda: case.disk.get("shop.c") == b"saved rows")


def test_the_copy_on_a_machine_that_returns_is_listed_until_it_is_forgotten(shell: Shell, monkeypatch) -> None:
    case = Case(shell, far=service(more="Affinity=machine=a1\n[Service]\nStateDirectory=other\n"))
    case.volume = OTHER
    shell.fleet.data["a1"][OTHER] = b"newer"
    shell.fleet.machines[1].crash(power=True)
    shell.world.run(6)
    case.restore("bbbb", "--machine=m1")
    assert "unknown" in shell.ok("volume", "snapshots", OTHER)
    shell.fleet.machines[1].start()
    shell.world.run(15)
    assert [row["size"] for row in shell.ask("volume.snapshots", {"volume": OTHER})] == [len(b"newer")]
    monkeypatch.setattr(snapshots, "KEPT_S", 1.0)
    monkeypatch.setattr("actors.leader.volumes.volume_operations.KEPT_S", 1.0)
    shell.world.run(15)
    forget = f"argosy volume forget {OTHER} a1"
    assert not case.labels() and ("a1", "left") in places(shell) and forget in shell.run("doctor").output
    shell.ok(*forget.split()[1:])
    assert {machine for machine, _ in places(shell)} == {"m1"} and forget not in shell.run("doctor").output
    assert shell.fleet.data["a1"][OTHER] == b"newer"


@pytest.mark.parametrize(
    ("folder", "needs", "restarted"),
    [
        (DATA, "StartAfter=shop-db.service", {"db", "web", "proxy"}),
        ("/var/lib/postgresql", "", {"db", "web", "proxy", "mail"}),
        (DATA, "", {"db"}),
    ],
)
def test_dependents_are_restarted(shell: Shell, folder: str, needs: str, restarted: set[str]) -> None:
    proxy = service(more="StartAfter=shop-web.service\n")
    case = Case(shell, folder, web=service(more=f"{needs}\n"), proxy=proxy, mail=service())
    shell.world.run(60)
    case.restored("aaaa")
    assert {unit for unit, seconds in case.runs().items() if seconds < 60} == restarted
    assert shell.ask("app.status", {"name": "shop"})["state"] == "running"


def test_a_unit_that_may_still_run_is_named_before_its_volume_is_restored_elsewhere(shell: Shell) -> None:
    case = Case(shell, far=service(more="Affinity=machine=a1\n[Service]\nStateDirectory=other\n"))
    case.volume = OTHER
    shell.fleet.machines[1].crash(power=True)
    shell.world.run(6)
    request = {"volume": OTHER, "repository": "/backups", "snapshot": "bbbb", "machine": "m1"}
    (warning,) = shell.ask("volume.plan-restore", request)["warnings"]
    assert "shop-far.service still runs there" in warning
    assert case.restored("bbbb", "--machine=m1", "--no-block").count(warning) == 1
