"""Rounds of reboots and of the distribution's updates, with every actor of a host."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from actors.operator.command import Command
from actors.update import updater
from argosy_core.rules.records import DistributionState
from argosy_core.rules.records.way_back import WayBack
from argosy_core.rules.updates import backlog, versions
from argosy_core.rules.updates.distribution import Selection, is_disruptive
from argosy_core.rules.updates.soak import AILING_S
from kernel.sim import Faults, World

from ..fleet import Fleet, FleetMachine
from ..notify.senders import add_senders
from ..slots import Publisher
from ..stage import Stage

HOOK = "json://127.0.0.1/hook"


class SimDistribution:
    """A machine's system; it outlives reboots.  ``log`` gets (machine, what happens, the units that run there).

    ``available`` has what its source offers, each as ``NAME`` or ``NAME VERSION``.
    """

    def __init__(self, machine: FleetMachine, fleet: Fleet, log: list[tuple[str, str, int]]) -> None:
        self.machine, self.fleet, self.log = machine, fleet, log
        self.available: list[str] = []
        self.pending: list[str] = []
        self.needs_reboot = self.is_managed = False
        self.returns, self.failing, self.kernel = True, "", "6.1"
        self.name = "debian 13"
        self.is_image = False
        self.packages_date = 0
        self.skipped: dict[str, str] = {}
        self.replaces: set[str] = set()  # the programs that an installation leaves with old files
        self.survives_reboot: set[str] = set()
        self.outdated: set[str] = set()
        self.has_booted_since_update = True
        self.installed: dict[str, str] = {}
        self._updated: dict[str, str] = {}
        self.backlog: backlog.Backlog = {}
        self.changes = 0
        self._selected: dict[str, str] = {}

    def _note(self, what: str) -> None:
        name = self.machine.name
        self.log.append((name, what, sum(name in where for where in self.fleet.books.running.values())))

    def call(self, work: Callable[[], Any], done: Callable[..., None]) -> None:
        life = self.machine.life
        outcome = (None, OSError("apt has failed")) if work.__name__ == self.failing else (work(), None)
        seconds = 3.0 if work == self.install else 0.01
        self.machine.world.call_later(seconds, lambda: self.machine.life == life and done(*outcome))

    def is_absent(self, name: str) -> bool:
        """Return whether the test has switched a machine off for long, so that the others may reboot without it."""
        return False

    def reboot(self) -> None:
        assert all(machine.alive or self.is_absent(machine.name) for machine in self.fleet.machines)
        self._note("reboot")
        self.needs_reboot = False
        self.outdated &= self.survives_reboot
        self.has_booted_since_update = True
        self.machine.world.call_later(0.01, lambda: self.machine.crash(power=True))
        if self.returns:
            self.machine.world.call_later(6.0, self.machine.start)

    def state(self) -> DistributionState:
        missing_since, oldest_missing = backlog.oldest(self.backlog)
        return DistributionState(
            name=self.name,
            kernel=self.kernel,
            needs_reboot=self.needs_reboot,
            is_managed=self.is_managed,
            updates=len(self.pending),
            is_disruptive=is_disruptive(_versions(self.pending)),
            packages=tuple(self.pending),
            skipped=self.skipped,
            outdated=tuple(sorted(self.outdated)),
            has_booted_since_update=self.has_booted_since_update,
            is_image=self.is_image,
            packages_date=self.packages_date,
            missing_since=round(missing_since),
            oldest_missing=oldest_missing,
            changed_at=self.changes,
            undone=versions.listed(dict(self._updated.items() - self.installed.items())),
        )

    def rescan(self) -> None:
        """The state is always current."""

    def restart(self, services: list[str]) -> None:
        self._note("restart")
        self.outdated.difference_update(services)
        self.machine.world.call_later(0.001, lambda: self.machine.crash(power=False))
        self.machine.world.call_later(0.5, self.machine.start)

    def manage(self, is_managed: bool) -> None:
        self.is_managed = is_managed

    def search(self) -> None:
        self.pending = list(self.available)
        self._note_backlog()

    def _note_backlog(self) -> None:
        self.backlog = backlog.after_search(self.backlog, _versions(self.pending), self.installed, self.machine.wall())

    def select(self, allowed: Collection[str] | None) -> Selection:
        kept = [(name, version) for name, seen in self.backlog.items() for version in seen]
        self._selected = versions.select(_versions(self.pending), kept, allowed)
        return Selection(self._selected, WayBack({name: self.installed.get(name, "0") for name in self._selected}))

    def install(self) -> None:
        self._note("install")
        self.outdated |= self.replaces
        self.has_booted_since_update = False
        self.needs_reboot |= "linux" in self._selected or is_disruptive(self._selected)
        self.installed |= self._selected
        self._updated |= self._selected
        self.changes += 1
        done = versions.listed(self._selected)
        self.available = [package for package in self.available if package not in done]
        self.pending = [package for package in self.pending if package not in done]
        self._note_backlog()


def _versions(packages: list[str]) -> dict[str, str]:
    return {name: version for name, _, version in (package.partition(" ") for package in packages)}


class Site(Stage):
    """Three voters with a global unit, and three instances of a template."""

    def __init__(self, world: World, agents: int = 0, slots: Path | None = None) -> None:
        self.events: list[tuple[str, str, int]] = []
        self._slots = slots
        super().__init__(world, 1, before=self._equip, agents=agents)
        self.ask = self.fleet.do
        self.put(web_="Restart=always", agent="[X-Fleet]\nGlobal=yes")
        self.ask("unit.start", units=["web@{1..3}", "agent"])
        self.ask("release.policy", policy={"commit_after": 1.0, "drain_limit": 5.0, "soak": 0.0})
        world.run(2)

    def _equip(self, fleet: Fleet) -> None:
        self.systems = {machine.name: SimDistribution(machine, fleet, self.events) for machine in fleet.machines}
        self.notified = add_senders(fleet)[HOOK].messages
        plain = fleet._ports
        if self._slots is not None:
            self.publisher = Publisher(fleet, self._slots)

        def ports(machine: FleetMachine) -> Any:
            machine.offset = 0.0
            made, *others = plain(machine)
            return replace(made, distribution=self.systems[machine.name]), *others

        fleet._ports = ports

    def round(self, text: str) -> dict[str, Any]:
        """Wait for a round with this state, or this text in its reason."""
        for _ in range(200):
            found = self.ask("machine.updates")["round"]
            if found["number"] and (text == found["state"] or f" {text}" in found["reason"].removesuffix("done")):
                return found
            self.world.run(1)
        raise AssertionError(found)

    def offer(self, package: str, **policy: Any) -> None:
        for system in self.systems.values():
            system.available = [package]
        self.ask("release.policy", policy={"security_updates": True, **policy})

    def holders(self) -> list[str]:
        return [one["machine"] for lock in self.ask("lock.status") for one in lock["holders"]]

    def refused(self, **args: Any) -> str:
        future = self.fleet.machines[0].host.control.ask(Command("machine.reboot", args), block=False)
        self.world.run(1)
        return str(future.error)

    def problems(self) -> dict[str, str]:
        return {one["id"]: one["reason"] for one in self.ask("doctor")["problems"]}


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> Iterator[World]:
    monkeypatch.setattr(updater, "RETURN_S", 25.0)
    with World(3, Faults()) as world:
        yield world


def test_all_machines_reboot_empty_and_in_turn(world: World) -> None:
    site = Site(world, agents=1)
    leader = site.fleet.leader().name
    site.ask("lock.set-max", max=4)
    site.ask("release.policy", policy={"windows": ["2031-01-01 00:00 UTC for 1h"]})
    order = site.ask("machine.reboot", all=True)["left"]
    assert "is running" in site.refused(machines=["m2"])
    site.round("done")
    assert site.events == [(name, "reboot", 0) for name in order] and order[-1] == leader
    assert not site.holders() and site.where("agent") == "a1m1m2m3" and len(site.running()) == 4
    assert {row["state"] for row in site.ask("machine.list")} == {"ready"}


def test_a_machine_that_does_not_return_halts_the_rest(world: World) -> None:
    site = Site(world)
    site.systems["m2"].returns = False
    site.ask("machine.reboot", machines=["m2", "m3"])
    site.round("halted")
    assert site.problems()["reboots-halted"] == "m2 has not returned" and site.holders() == ["m2"]
    site.machine("m2").start()
    world.run(20)
    assert site.state("m2") == "ready" and len(site.events) == 1 and "--cancel" in site.refused(machines=["m3"])
    site.ask("machine.cancel-reboots")
    site.ask("machine.reboot", machines=["m3"])
    site.round("done")
    assert site.events[1:] == [("m3", "reboot", 0)]


def test_a_unit_that_cannot_leave_is_named_and_must_work_again(world: World) -> None:
    site = Site(world)
    site.put(db="[X-Fleet]\nMachineID=m2")
    site.do("unit.start", "db")
    assert site.ask("machine.outages", all=True) == ["db.service cannot leave m2: down while it reboots"]
    site.ask("machine.reboot", machines=["m2", "m3"])
    site.wait(lambda: site.events and site.where("db"), 60)
    site.end("db")
    assert "db.service is not healthy" in site.round("halted")["reason"] and len(site.events) == 1


def test_blockers_and_the_lock_delay_a_reboot_and_canceling_leaves_nothing(world: World) -> None:
    site = Site(world)
    site.ask("release.policy", policy={"block_commands": ["/bin/bad"]})
    token = site.ask("lock.acquire", machine="other")["token"]
    site.ask("machine.reboot", machines=["m2"])
    site.round("bad: exit status 1")
    site.ask("release.policy", policy={"block_commands": []})
    site.round("number 1 in the queue")
    site.ask("machine.cancel-reboots")
    site.ask("lock.release", machine="other", token=token)
    world.run(10)
    assert not site.events and not site.holders() and site.state("m2") == "ready"


def test_a_drained_machine_with_slots_reboots_and_stays_drained(world: World, tmp_path: Path) -> None:
    site = Site(world, slots=tmp_path)
    site.ask("machine.drain", machine="m2")
    site.ask("machine.reboot", machines=["m2"])
    site.round("done")
    assert site.events == [("m2", "reboot", 0)] and site.state("m2") == "drained" and not site.holders()


@pytest.mark.parametrize("step", ["moving units", "rebooting", "checking"])
def test_a_restart_of_the_host_is_not_taken_for_the_reboot(world: World, step: str) -> None:
    site = Site(world)
    site.ask("machine.reboot", machines=["m2"])
    site.wait(lambda: step in site.ask("machine.updates")["round"]["reason"] and site.machine("m2").alive, 60)
    site.machine("m2").crash(power=False)
    site.machine("m2").start()
    site.round("done")
    assert site.events == [("m2", "reboot", 0)] and not site.holders()


@pytest.mark.parametrize(
    ("package", "steps"),
    [
        ("libssl3", [("install", True)]),
        ("linux", [("install", True), ("reboot", False)]),
        ("docker.io", [("install", False), ("reboot", False)]),
        ("ceph-osd", [("install", False), ("reboot", False)]),
    ],
)
def test_updates_reach_one_machine_at_a_time_and_drain_only_if_needed(world: World, package: str, steps: Any) -> None:
    site = Site(world)
    for name in site.systems:
        site.ask("machine.metadata", machine=name, metadata={"reboot-group": name})
    site.offer(package)
    site.round("done")
    seen = [(name, what, bool(units)) for name, what, units in site.events]
    assert seen == [(name, *step) for name in site.systems for step in steps] and not site.holders()


def test_updates_wait_for_the_window_and_for_their_canary(world: World) -> None:
    site = Site(world, agents=1)
    site.offer("libssl3", windows=["2031-01-01 00:00 UTC for 1h"], soak=20.0)
    site.round("the next window opens")
    assert not site.events
    site.ask("release.policy", policy={"windows": []})
    site.round("the canary a1 must run")
    site.machine("a1").crash(power=True)
    site.round("the canary a1 must recover")
    for machine in site.fleet.machines:
        machine.offset += AILING_S
    assert site.round("halted")["reason"] == "the canary a1 has failed: it is lost" and len(site.events) == 1


def test_a_failed_installation_halts_the_round_but_a_failed_search_does_not(world: World) -> None:
    site = Site(world)
    site.systems["m1"].failing, site.systems["m1"].needs_reboot = "search", True
    site.systems["m2"].failing = "install"
    site.offer("docker.io")
    assert site.round("halted")["reason"] == "m2: apt has failed"
    world.run(10)
    assert site.events == [("m1", "reboot", 0)] and site.state("m2") == "ready"
    assert site.problems()["updates-failing"] == "m1: apt has failed"
    site.ask("notify.add", url=HOOK, name="hook")
    # A first target gets both problems in one message, after a minute.
    site.wait(lambda: any("security updates has halted" in message.body for message in site.notified), 90)


def test_without_consent_the_doctor_only_reports(world: World) -> None:
    site = Site(world)
    site.systems["m2"].needs_reboot, site.systems["m3"].kernel = True, "6.0"
    world.run(70)
    found = site.problems()
    assert found["reboot-required"].startswith("m2:") and found["distributions"] == "m3 has kernel 6.0, not 6.1"
    assert not site.events


@pytest.mark.parametrize("name", ["m2", "a1"])
def test_a_host_on_trial_announces_the_previous_version_and_its_crash_stops_no_unit(world: World, name: str) -> None:
    site = Site(world, agents=1)
    site.put(db=f"[X-Fleet]\nMachineID={name}\n[X-Argosy]\nOnPartition=stop")
    site.do("unit.start", "db")
    machine = site.machine(name)
    assert site.fleet.stop_host(machine)
    site.fleet._about[name] = {"trial_from": "0.11.0"}
    machine.start()
    world.run(5)
    assert [row["name"] for row in site.fleet.do("machine.list") if row["argosy"] == "0.11.0"] == [name]
    machine.crash(power=False)
    world.run(30)
    del site.fleet._about[name]
    machine.start()
    world.run(5)
    assert site.where("db") == name and "-db" not in site.log()
    machine.crash(power=True)
    site.wait(lambda: site.state(name) == "lost", 10)


def test_a_round_waits_for_a_retiring_machine_and_goes_on_without_it(world: World) -> None:
    site = Site(world, agents=1)
    site.ask("machine.retire", machine="a1")
    site.ask("machine.reboot", machines=["a1", "m2"])
    site.round("the machine is retiring")
    site.round("done")
    assert site.events == [("m2", "reboot", 0)]
