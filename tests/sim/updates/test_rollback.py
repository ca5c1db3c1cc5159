"""``release rollback`` returns machines to their previous system."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import pytest

from actors.operator._state import _downgrade_harms
from actors.replica.messages import Propose
from brain import commands
from fleet.apps.clones.records import PREVIEWS, PreviewSettings
from fleet.network.records import MEMBERS, SUBNETS, MemberRecord, SubnetRecord
from fleet.records import key_of
from fleet.version import NAMED_MAX
from kernel.sim import Faults, World

from ..shell import in_front_of
from .estate import WEB, Estate

NEWER_UNIT = {"name": "near.service", "content": "[Service]\nExecStart=/bin/serve\n[X-Argosy]\nPreferSite=no\n"}


class Updated(Estate):
    """Machines that run version 2.0, and have 1.0 with the given programs in their other slot."""

    def __init__(self, world: World, folder: Path, size: int = 1, agents: int = 0, **programs: int | str) -> None:
        super().__init__(world, folder, agents, size)
        self.ask("release.policy", policy={"trial_limit": 10.0})
        self.install("1.0", 1, **{"ceph": 18, "docker": 26, **programs})
        self.install("2.0", 2, ceph=18, docker=26)

    def install(self, version: str, sequence: int, **programs: int | str) -> None:
        self.publisher.publish(version, sequence, **programs)
        self.ask("release.rollout", version=version, plan={"soak": 0})
        self.await_version(version)

    def row(self, machine: str = "m1") -> dict[str, str]:
        return next(row for row in self.ask("release.status")["machines"] if row["machine"] == machine)

    def await_version(self, version: str) -> None:
        def is_settled() -> bool:
            is_reached = set(self.publisher.versions().values()) == {version}
            return is_reached and not any(port.record().is_updating for port in self.publisher.ports.values())

        self.wait(is_settled, 180)
        self.world.run(1)

    def await_failure(self, words: str, machine: str = "m1") -> None:
        self.wait(lambda: not self.publisher.ports[machine].record().wants_rollback, 180)
        self.wait(lambda: self.row(machine)["state"] == "refused")
        assert words in self.row(machine)["reason"] and self.row(machine)["version"] == "2.0"
        assert self.state(machine) == "ready" and not self.ask("lock.status")[0]["holders"]

    def roll_back(self, words: str, status: int = 0) -> str:
        with in_front_of(self.fleet) as shell:
            result = shell.run("release", "rollback", *words.split())
        assert result.exit_code == status, result.output
        return result.output


@pytest.fixture
def updated(tmp_path: Path) -> Iterator[partial[Updated]]:
    with World(1, Faults()) as world:
        yield partial(Updated, world, tmp_path)


def test_machines_return_one_at_a_time_and_do_not_install_the_release_again(updated) -> None:
    site = updated(agents=1)
    site.ask("release.policy", policy={"windows": ["*-02-29 03:00 for 1h"]})
    assert "a1 will return to version 1.0" in site.roll_back("--all")
    site.await_version("1.0")
    [lock] = site.ask("lock.status")
    assert [row["event"] for row in lock["history"] if row["event"] != "phase"] == ["granted", "released"] * 6
    assert site.ask("release.status")["halted"] and site.state("a1") == "ready"

    site.ask("release.policy", policy={"windows": []})
    site.ask("release.resume")
    site.world.run(10)
    assert site.row()["state"] == "refused" and "an administrator has rolled it back" in site.row()["reason"]
    assert "version 2.0 in its other slot did not work" in site.roll_back("m1", 1)


def test_after_a_rollback_only_a_forgotten_or_newer_release_is_installed(updated) -> None:
    site = updated()
    site.roll_back("m1")
    site.await_version("1.0")
    site.ask("release.forget", machine="m1")
    site.ask("release.resume")
    site.await_version("2.0")
    site.ask("release.rollout", version="1.0")
    site.world.run(10)
    assert (site.row()["version"], site.row()["state"]) == ("2.0", "idle")
    site.roll_back("m1")
    site.await_version("1.0")
    site.install("3.0", 3)


@pytest.mark.parametrize("moment", ["wants_rollback", "probes", "trial", "active"])
def test_a_rollback_outlasts_a_power_cut(updated, moment: str) -> None:
    """The power fails as soon as this part of the boot record has changed."""
    site = updated()
    record = site.publisher.ports["m1"].record
    before = getattr(record(), moment)
    site.roll_back("m1")
    assert site.world.run_until(lambda: getattr(record(), moment) != before, 60)
    site.machine("m1").crash(power=True)
    site.machine("m1").start()
    site.await_version("1.0")
    assert site.row()["state"] == "refused" and site.state("m1") == "ready"
    assert not site.ask("lock.status")[0]["holders"]


def test_a_previous_system_that_fails_its_trial_is_left_again(updated, monkeypatch) -> None:
    site = updated()
    monkeypatch.setattr(
        "tests.sim.slots.SimSlots.check_commands", lambda slots: ["bad" if slots.version == "1.0" else "good"]
    )
    site.roll_back("m1")
    site.await_failure("the rollback to version 1.0 has failed")
    assert [image.version for image in site.publisher.ports["m1"].record().bad.values()] == ["1.0"]
    assert "version 1.0 in its other slot did not work" in site.roll_back("m1 --force", 1)


def test_it_waits_for_the_lock_can_be_canceled_and_checks_again_before_the_reboot(updated) -> None:
    site = updated(argosy="0.7.0")
    with in_front_of(site.fleet) as shell:
        shell.ok("lock", "set-max", "0")
        site.roll_back("m1")
        site.wait(lambda: site.row()["state"] == "wait-lock")
        assert "m1 keeps its system" in site.roll_back("--all --cancel")
        site.wait(lambda: site.row()["state"] == "idle" and not site.ask("lock.status")[0]["queue"])
        site.roll_back("m1")
        site.ask("unit.submit", files=[NEWER_UNIT])
        shell.ok("lock", "set-max", "1")
    site.await_failure("Argosy 0.7.0, which cannot read PreferSite= in near.service")
    assert "cannot read PreferSite=" in site.roll_back("m1 --force", 1)
    site.do("unit.destroy", "near")
    site.roll_back("m1")
    site.await_version("1.0")


def test_it_names_the_containers_that_the_previous_system_would_not_reach(updated) -> None:
    site = updated(argosy="0.10.0")
    records = {
        key_of(SUBNETS, "m1"): SubnetRecord("10.128.0.0/24", further=("10.159.255.0/24",)),
        key_of(MEMBERS, "shop", "m1", "near.service"): MemberRecord("10.128.0.2"),
        key_of(MEMBERS, "shop", "m1", "far.service"): MemberRecord("10.159.255.2"),
    }
    for key, record in records.items():
        site.fleet.leader().host.raft.ask(Propose(commands.put(key, record.dump()), 5.0), block=False)
    site.world.run(1)
    refusal = site.roll_back("m1", 1)
    assert "further subnets" in refusal and "far.service" in refusal and "near.service" not in refusal
    site.roll_back("m1 --force")
    site.await_version("1.0")


def test_it_names_the_containers_that_would_lose_the_members_and_a_standby_that_would_vote(updated) -> None:
    site = updated(argosy="0.10.0", size=2)
    site.run_containers(db=f"{WEB}[X-Argosy]\nKeys=/service/ write\n", web=WEB)
    site.ask("cluster.voters", demote="m2")
    site.wait(lambda: site.ask("cluster.voters")["standby"] == ["m2"])
    refusal = site.roll_back("m1", 1)
    assert "Patroni" in refusal and "db.service" in refusal and "web.service" not in refusal
    assert "gives the standby m2 a vote" in refusal
    site.ask("cluster.voters", size=1)
    assert "standby" not in site.roll_back("m1", 1)
    site.roll_back("m1 --force")


def test_it_names_scheduled_containers_previews_and_every_unreadable_service(updated) -> None:
    site = updated(argosy="0.10.0", size=2)
    files = {f"s{number}.container": f"{WEB}[X-Argosy]\nKeys=jobs/ read\n" for number in range(3 * NAMED_MAX)}
    files["report.container"] = f"{WEB}[X-Argosy]\nKeys=/config/ read\n"
    files["report.timer"] = "[Timer]\nOnCalendar=daily\n"
    site.ask("unit.submit", files=[{"name": name, "content": content} for name, content in files.items()])
    site.ask("unit.start", units=["report.timer"], no_block=True)
    settings = PreviewSettings("web=*.example.net,allow=10.0.0.0/8,hold=1min")
    site.fleet.leader().host.raft.ask(
        Propose(commands.put(key_of(PREVIEWS, "blog"), settings.dump()), 5.0), block=False
    )
    site.world.run(3)
    refusal = site.roll_back("--all", 1)
    assert "the members: report.service;" in refusal and "hold for blog" in refusal
    assert refusal.count("Keys= in s") == 3 * NAMED_MAX


def test_it_names_an_unfinished_restore_in_place(updated, monkeypatch) -> None:
    site = updated(argosy="0.10.0")
    kinds = {"emptied": (True, False), "restored": (True, True), "beside": (False, False)}
    operations = [
        Mock(volumes=(volume,), empties=empties, phase=Mock(is_over=is_over))
        for volume, (empties, is_over) in kinds.items()
    ]
    monkeypatch.setattr(_downgrade_harms, "inventory", Mock(volume_operations=lambda _: operations))
    assert "these volumes are restored: emptied;" in site.roll_back("m1", 1)


def test_it_is_given_up_if_the_services_do_not_work_elsewhere(updated, monkeypatch) -> None:
    site = updated(agents=1)
    site.run_containers(web=WEB)
    home = site.where("web")
    monkeypatch.setattr(site, "updated", lambda: {"m1", "a1"} - {home})
    site.break_on_updated_machines(monkeypatch, "web")
    site.roll_back(home)
    site.await_failure("its services did not work elsewhere", home)
    site.wait(lambda: site.where("web") == home)


def test_a_refusal_names_its_reason_and_changes_nothing(updated, tmp_path: Path) -> None:
    site = updated(size=3, agents=1, ceph=16, docker=20)
    site.ask("network.enable")
    site.ask("storage.enable", 90)
    (tmp_path / "m2/slots/A/big").write_text("damaged")
    for words, status, message in (
        ("", 2, "name the machines, or give --all"),
        ("m1 --all", 2, "but not both"),
        ("m1 --cancel --force", 2, "does not apply"),
        ("m9", 1, "m9"),
        ("--all --channel beta", 1, "nothing was rolled out in channel beta"),
        ("a1", 1, "a1: Docker 20 may not read"),
        ("a1 m1 --force", 1, "m1: Ceph 18 may have rewritten"),
        ("m2 --force", 1, "big is not as it was signed"),
    ):
        assert message in site.roll_back(words, status)
    assert not site.ask("release.status")["halted"]
    assert not any(port.record().rollback for port in site.publisher.ports.values())
    site.roll_back("a1 --force")
    site.wait(lambda: site.publisher.versions()["a1"] == "1.0", 60)
    site.wait(lambda: site.row("a1")["state"] == "trial")
    assert "already changing its system" in site.roll_back("a1 --cancel", 1)
