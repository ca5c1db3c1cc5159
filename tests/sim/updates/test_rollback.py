"""``release rollback`` returns machines to their previous system."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from kernel.sim import Faults, World

from ..shell import in_front_of
from .estate import WEB, Estate
from .new_key import new_key

__all__ = ["new_key"]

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


def test_it_waits_for_the_lock_can_be_canceled_and_checks_again_before_the_reboot(updated, new_key) -> None:
    site = updated(argosy="0.11.0")
    with in_front_of(site.fleet) as shell:
        shell.ok("lock", "set-max", "0")
        site.roll_back("m1")
        site.wait(lambda: site.row()["state"] == "wait-lock")
        assert "m1 keeps its system" in site.roll_back("--all --cancel")
        site.wait(lambda: site.row()["state"] == "idle" and not site.ask("lock.status")[0]["queue"])
        site.roll_back("m1")
        site.ask("unit.submit", files=[NEWER_UNIT])
        shell.ok("lock", "set-max", "1")
    site.await_failure("Argosy 0.11.0, which cannot read PreferSite= in near.service")
    assert "cannot read PreferSite=" in site.roll_back("m1 --force", 1)
    site.do("unit.destroy", "near")
    site.roll_back("m1")
    site.await_version("1.0")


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


def test_no_flag_returns_a_machine_across_more_than_one_version(updated) -> None:
    site = updated(argosy="0.10.0")
    assert "Argosy 0.10.0 cannot share a cluster with" in site.roll_back("m1 --force", 1)
    assert not site.publisher.ports["m1"].record().rollback


@pytest.mark.parametrize("judge", ["hosts", "client"])
def test_a_rollout_across_more_than_one_version_is_refused(updated, monkeypatch, judge: str) -> None:
    site = updated()
    site.publisher.publish("3.0", 3, argosy="0.14.0", states_argosy=True)
    if judge == "client":  # Hosts of 0.11.0 accept any release.
        monkeypatch.setattr("argosy.cli.commands.updates.release_versions.VERSION", "0.13.0")
        monkeypatch.setattr("argosy.control.handlers.system.release_checks.running_versions", lambda _: {})
    with in_front_of(site.fleet) as shell:
        refused = shell.run("release", "rollout", "3.0")
    assert refused.exit_code == 1 and "first upgrade to 0.13.0" in refused.output
    assert site.ask("release.status")["rollout"]["version"] == "2.0"
