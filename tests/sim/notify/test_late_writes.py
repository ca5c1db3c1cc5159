"""A recovered cluster reports what the replaced server has done since, until an administrator accepts that."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from actors.operator.command import Command
from actors.replica.messages import Propose
from actors.standby.late_writes import report
from argosy_core.rules.cluster.late_writes import Sighting
from argosy_core.rules.cluster.lineage import LINEAGE, Lineage, LostMachine, Recovery
from argosy_core.store import commands
from kernel.ports.backups import Snapshot
from kernel.sim import Faults, World

from ..stage import Stage
from .senders import add_senders

REPOSITORY = "/backups"
FINDING = "late-writes/alpha/former"
URL = "json://127.0.0.1/hook"


class Recovered(Stage):
    """m1 has taken over from alpha, whose id was ``former``, and backs up to the same repository."""

    def __init__(self, world: World) -> None:
        super().__init__(world, 1, 1, lambda fleet: setattr(self, "hook", add_senders(fleet)[URL]))
        self.host = self.machine("m1")
        self.fleet.do("notify.add", url=URL, name="hook")
        self.fleet.do("secret.set", name="restic-password", value=b"made-up")
        service = f"[Service]\nType=oneshot\nExecStart=/bin/true\nEnvironment=RESTIC_REPOSITORY={REPOSITORY}\n"
        self.fleet.do("unit.submit", files=[{"name": "backup-shop.up.service", "content": service}])
        self.fleet.repositories[REPOSITORY] = []
        self.recovered_at = self.host.wall()
        lost = LostMachine("former", "alpha", "", ("shop.db", "shop.up"))
        recovery = Recovery("old", "cluster", "m1", self.recovered_at, self.recovered_at - 60, (lost,), True)
        self._propose(commands.put(LINEAGE, Lineage((recovery,)).dump()))

    def _propose(self, command: list) -> None:
        self.host.host.raft.ask(Propose(command), block=False)
        self.world.run(5)

    def back_up(self, cluster: str, at: float) -> None:
        self.fleet.repositories[REPOSITORY].append((Snapshot(f"{cluster}{at}", "shop.up", at, cluster=cluster), b""))

    def see(self, *sightings: Sighting) -> None:
        self._propose(commands.txn(*report(self.host.host.raft.view.store, sightings)))

    def finding(self) -> dict[str, str] | None:
        self.world.run(5)
        return next((one for one in self.fleet.do("doctor")["problems"] if one["id"] == FINDING), None)


@pytest.fixture
def site() -> Iterator[Recovered]:
    with World(1, Faults()) as world:
        yield Recovered(world)


def test_a_late_backup_raises_an_alert_that_lasts_until_it_is_accepted(site: Recovered) -> None:
    site.back_up("old", site.recovered_at - 1)
    site.back_up("staging", site.host.wall())
    site.back_up("cluster", site.host.wall())
    assert site.finding() is None
    site.back_up("old", site.host.wall())
    site.wait(lambda: any("late writes on alpha" in title for title in site.hook.titles), 120)
    site.fleet.repositories[REPOSITORY].clear()
    site.host.crash()
    site.host.start()
    site.world.run(200)
    assert not any("resolved: late writes" in title for title in site.hook.titles)
    found = site.finding()
    assert "shop.db, shop.up may hold writes that exist nowhere else" in found["reason"]
    assert "made a backup" in found["reason"] and "argosy machine add USER@HOST" in found["remedy"]
    assert found["fix"] == f"argosy doctor --accept {FINDING}"
    assert site.fleet.do("doctor.accept", accept=[FINDING]) == [FINDING]
    site.wait(lambda: any("resolved: late writes on alpha" in title for title in site.hook.titles), 120)


def test_only_something_newer_is_reported_again(site: Recovered) -> None:
    site.back_up("old", site.host.wall())
    assert site.finding()
    before = site.host.wall()
    assert site.fleet.do("doctor.accept", accept=["late-writes", "no-backup"]) == ["no-backup", FINDING]
    site.see(Sighting("former", before, ("shop.db",), kept_in="/kept"))
    assert site.finding() is None
    site.back_up("old", site.host.wall())
    assert "in /kept on alpha" in site.finding()["remedy"]
    site.fleet.do("doctor.accept", accept=["late-writes/alpha"])
    assert site.finding() is None
    assert site.fleet.do("doctor.accept", withdraw=[FINDING]) == ["no-backup"]
    assert site.finding()


def test_a_server_that_was_off_is_not_reported_and_nothing_is_accepted_in_advance(site: Recovered) -> None:
    site.see(Sighting("former", site.recovered_at - 30, ("shop.db",), kept_in="/kept"))
    assert site.finding() is None
    answer = site.host.host.control.ask(Command("doctor.accept", {"accept": ["late-writes"]}), block=False)
    site.world.run(2)
    assert "is not reported" in str(answer.error)
    site.see(Sighting("former", site.recovered_at + 1, ("shop.up",)), Sighting("former", 0.0, ("shop.db",)))
    assert "Its volumes shop.up may hold" in site.finding()["reason"]
