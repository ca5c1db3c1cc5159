"""Backups of an application whose replicated volumes are on different machines."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from actors.operator.verbs.backups.volume_backup import LOAN_S
from kernel.errors import Failed
from kernel.ports.protocols import VolumeError
from kernel.ports.replicated import StorageError
from kernel.sim import Faults, World

from ..apps.backups.repository import ADDRESS, Repository
from ..ports.pauses import SimPauses
from ..ports.replicated import SimReplicated
from ..shell import in_front_of
from .test_way_back import FILES, ROWS, Case
from .volume_site import VolumeSite


class Site(Case):
    """The application writes again between the pause and the start of the services that read its volumes."""

    def __init__(self, *arguments) -> None:
        super().__init__(*arguments)
        self.repository = Repository(self.patch)
        self.repository.connect(self.shell)
        self.repository.before_capture = lambda: self.write(b"later")
        self.start()

    def saved(self) -> list[bytes]:
        data = {snapshot.volume: data for snapshot, data in self.repository.saved}
        return [data[ROWS], data[FILES]]

    def is_apart(self) -> bool:
        return json.loads(self.shell.ok("app", "backups", "shop", "--json"))[-1]["apart"]

    def snapshots(self) -> list[str]:
        return [name for volume in (ROWS, FILES) for name in self.repository.replicated(volume).snapshots]

    def await_deletion(self) -> None:
        self.site.wait(lambda: not self.snapshots(), 30)


@pytest.fixture
def site(monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    monkeypatch.setattr("actors.storage.lender.LOAN_S", LOAN_S / 10)
    with World(1, Faults()) as world:
        stage = VolumeSite(world, before=lambda fleet: setattr(fleet, "has_engines", True))
        with in_front_of(stage.fleet) as shell:
            yield Site(stage, shell, monkeypatch)


def test_the_units_of_all_machines_are_paused_during_all_snapshots(site: Site, caplog) -> None:
    take, storage, seen = SimReplicated.take_snapshot, site.site.storage, []

    def take_and_look(port: SimReplicated, volume, name: str) -> None:
        seen.append({machine: list(units) for (machine, _), (units, _) in storage.paused.items()})
        assert all(end <= site.site.machine("m2").wall() + 3 for _, end in storage.paused.values())
        take(port, volume, name)

    site.patch.setattr(SimReplicated, "take_snapshot", take_and_look)
    with caplog.at_level("INFO", "argosy.backup"):
        site.repository.back_up("--max-pause=3")
    assert seen == [{"m2": ["shop-db.service"], "m3": ["shop-web.service"]}] * 2 and not storage.paused
    assert site.saved() == [b"good"] * 2 and not site.is_apart() and not site.snapshots()
    assert "are of one moment" in caplog.text and "different instants" not in caplog.text


def _slow_storage(site: Site) -> None:
    take = SimReplicated.take_snapshot

    def take_slowly(port: SimReplicated, volume, name: str) -> None:
        paused = site.site.storage.paused
        paused.update({key: (units, end - 3) for key, (units, end) in paused.items()})
        take(port, volume, name)

    site.patch.setattr(SimReplicated, "take_snapshot", take_slowly)


def _no_ptrace(site: Site) -> None:
    def refuse(*_: object) -> None:
        raise VolumeError("this machine restricts ptrace(2)")

    site.patch.setattr(SimPauses, "begin", refuse)


def _failing_storage(site: Site) -> None:
    take = SimReplicated.take_snapshot

    def take_and_fail(port: SimReplicated, volume, name: str) -> None:
        take(port, volume, name)
        raise StorageError("the storage did not answer")

    site.patch.setattr(SimReplicated, "take_snapshot", take_and_fail)


def _lost_snapshot(site: Site) -> None:
    def lose() -> None:
        site.write(b"later")
        site.repository.replicated(ROWS).snapshots.clear()
        site.repository.replicated(FILES).snapshots.clear()

    site.repository.before_capture = lose


@pytest.mark.parametrize(
    ("fault", "limit", "reason"),
    [
        (_slow_storage, 3, "ended too early; --max-pause is 3 s"),
        (_no_ptrace, 3, "restricts ptrace"),
        (_failing_storage, 3, "the storage did not answer"),
        (_lost_snapshot, 3, f"the snapshot of {FILES} could not be used"),
        (_no_ptrace, 0, "(--max-pause is 0)"),
    ],
)
def test_without_a_moment_each_machine_is_backed_up_by_itself_and_all_commands_say_so(
    site, caplog, fault, limit, reason
):
    fault(site)
    site.repository.back_up(f"--max-pause={limit}")
    assert site.saved() == [b"later"] * 2 and not site.site.storage.paused
    assert "each machine took its own snapshots" in caplog.text and reason in caplog.text
    assert site.is_apart() and "not of one moment" in site.shell.ok("app", "backups", "shop")
    site.await_deletion()
    assert "not of one moment" in site.shell.run("app", "restore", "shop", ADDRESS, "--no-block").output


def test_a_backup_that_fails_leaves_no_snapshots(site: Site) -> None:
    def fail() -> None:
        raise Failed("the service cannot start")

    site.repository.before_capture = fail
    with pytest.raises(Failed, match="cannot start"):
        site.repository.back_up()
    assert len(site.snapshots()) == 2
    site.await_deletion()
