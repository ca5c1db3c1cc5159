"""The client's decisions in an upgrade, against simulated hosts; ``tests/real/stock`` runs the machines' side."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import create_autospec

import pytest

from argosy.cli.commands.clusters import upgrade as command
from argosy.cli.provision import upgrade
from argosy.cli.provision.package import Description
from argosy.cli.provision.ssh_install import AddError
from argosy.cli.provision.trial import Installation, Progress, Trial
from argosy.cli.provision.waves import Agent, Wave
from argosy.cli.session import ClientSession
from argosy_core.rules.storage.daemons import STORAGE_UNITS
from bench.operations.upgrade_waves import count_waves

from ..shell import SERVICE, Shell, open_shell
from .new_key import new_key

__all__ = ["new_key"]


class Machines:
    """Each passes its own check after ``on_trial``, and then obeys the client's verdict."""

    def __init__(self, shell: Shell) -> None:
        self.shell = shell
        self.kept: list[str] = []
        self.on_trial: Callable[[str], object] = lambda name: None
        self.trials = {name: self._trial(name) for name in ("a1", "m1", "m2", "m3")}

    def _trial(self, name: str) -> Any:
        def states() -> Iterator[Progress]:
            assert self.holders() == [name]
            self.on_trial(name)
            self.shell.world.run(0.5)
            yield Progress(True, "healthy", "")
            (objection,) = trial.judge.call_args.args
            self.kept += [] if objection else [name]
            yield Progress(False, "rolled-back" if objection else "kept", objection)

        trial = create_autospec(Trial, instance=True)
        trial.destination, trial.await_change.side_effect, trial.log.return_value = name, states(), ""
        trial.progress.return_value = Progress(False, "", "")
        trial.inspect.return_value = Installation(name, "0.11.0", "", "amd64", 2**31, True)
        return trial

    def holders(self) -> list[str]:
        return [one["machine"] for one in self.shell.ask("lock.status", {})[0]["holders"]]

    def change(self, name: str, **fields: Any) -> None:
        inspect = self.trials[name].inspect
        inspect.return_value = replace(inspect.return_value, **fields)

    def inspect(self) -> tuple[upgrade.Upgrade, list[upgrade.Member]]:
        steps = upgrade.Upgrade(ClientSession(timeout=1.0), print)
        return steps, [steps.inspect(trial, lambda _: Path("p")) for trial in self.trials.values()]

    def upgrade(self, *names: str) -> None:
        upgrade.reinstall(ClientSession(timeout=1.0), [self.trials[n] for n in names or self.trials], Path("p"), print)


@pytest.fixture
def machines(monkeypatch: pytest.MonkeyPatch) -> Iterator[Machines]:
    monkeypatch.setattr(upgrade, "CHECK_S", 0.0)
    monkeypatch.setattr(upgrade, "describe", lambda _: Description("0.12.0", "amd64", "b"))
    with open_shell(3, agents=1) as shell:
        shell.world.run(2)
        yield Machines(shell)


def test_the_leader_is_the_last_voter_and_an_interrupted_upgrade_continues(machines: Machines) -> None:
    machines.shell.ask("lock.acquire", {"machine": "a1", "reason": upgrade.REASON})
    machines.upgrade()
    assert machines.kept[2:] == [machines.shell.fleet.leader().name, "a1"] and not machines.holders()


@pytest.mark.parametrize("failing", ["named", "harmless"])
def test_a_forced_downgrade_lists_its_harms_and_rolls_back_only_for_others(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, new_key: None, failing: str
) -> None:
    shell = machines.shell
    for name, more in {"named": "[X-Argosy]\nPreferSite=no\n", "harmless": ""}.items():
        content = f"{SERVICE}\n[X-Fleet]\nMachineID=a1\n{more}"
        shell.ask("unit.submit", {"files": [{"name": f"{name}.service", "content": content}]})
        shell.ask("unit.start", {"units": [name], "no_block": True})
    shell.world.run(3)
    machines.change("a1", version="0.12.0")
    machines.on_trial = lambda _: shell.fleet.machines[-1].place.shims[f"{failing}.service"].end(0, status=1)
    monkeypatch.setattr(upgrade, "describe", lambda _: Description("0.11.0", "amd64", "b"))
    monkeypatch.setattr(command, "Remote", nullcontext)
    monkeypatch.setattr(command, "_reach", lambda destination: machines.trials[destination])
    monkeypatch.setattr(command, "_save", lambda *_: "saved")
    words = ("cluster", "upgrade", "a1", "--package", __file__)

    assert "\n  the downgrade stops services" in shell.run(*words).output
    output = shell.run(*words, "--force").output
    assert "warning: the downgrade stops services" in output
    assert machines.kept == (["a1"] if failing == "named" else []), output


def test_a_new_problem_rolls_a_machine_back_and_an_old_one_does_not(machines: Machines) -> None:
    problems = {machine.name: machine.host.system.problems for machine in machines.shell.fleet.machines}
    problems["m2"].report("names", "names down: before")
    machines.shell.world.run(1)
    machines.on_trial = lambda name: problems[name].report("names", "names down: after")
    with pytest.raises(AddError, match=r"a1 was rolled back.*names down"):
        machines.upgrade("m2", "a1")
    assert machines.kept == ["m2"] and not machines.holders()


def test_a_job_that_runs_again_during_the_trial_does_not_roll_it_back(machines: Machines) -> None:
    shell = machines.shell
    shell.fleet.has_engines = True
    agent = shell.fleet.machines[-1]
    agent.crash()
    agent.start()
    shell.world.run(8)
    content = "[Container]\nImage=job:1\n[Service]\nType=oneshot\n[X-Fleet]\nMachineID=a1\n"
    shell.ask("unit.submit", {"files": [{"name": "nightly.container", "content": content}]})

    def start_job(_: str = "") -> None:
        shell.ask("unit.start", {"units": ["nightly"], "no_block": True})
        shell.world.run(1)
        assert [row["active"] for row in shell.ask("unit.list", {})] == ["activating"]

    start_job()
    agent.place.shims["nightly.service"].end(0, status=0)
    shell.world.run(1)
    machines.on_trial = start_job
    machines.upgrade("a1")
    assert machines.kept == ["a1"]


def test_no_voter_restarts_while_another_is_only_kept_ready_by_its_lease(machines: Machines) -> None:
    assert machines.shell.fleet.stop_host(machines.shell.fleet.machines[2])
    machines.shell.world.run(4)
    with pytest.raises(AddError, match="m2 cannot restart: the quorum needs it"):
        machines.upgrade("m2")
    assert not machines.trials["m2"].begin.called and not machines.holders()


def test_all_machines_are_checked_before_one_is_changed(machines: Machines) -> None:
    for name, change in {"a1": {"machine": "other"}, "m2": {"free_bytes": 0}, "m3": {"version": ""}}.items():
        machines.change(name, **change)
    steps, members = machines.inspect()
    with pytest.raises(AddError, match=r"another cluster\n.*0 MiB free.*\n.*not installed from a package"):
        steps.plan(members)
    with pytest.raises(AddError, match="another cluster"):
        machines.upgrade()
    assert not machines.trials["m1"].copy.called


def test_machine_add_reaches_machines_that_cannot_roll_back_and_stops_at_a_dead_host(machines: Machines) -> None:
    machines.change("m2", version="")
    machines.change("a1", free_bytes=2**29)
    machines.upgrade("m2", "a1")
    assert not machines.kept and not machines.holders()
    machines.trials["m2"].install_unguarded.side_effect = lambda: machines.change("m2", holds_lease=False)
    with pytest.raises(AddError, match="m2 has failed"):
        machines.upgrade("m2", "a1")
    assert machines.trials["a1"].install_unguarded.call_count == 1 and machines.holders() == ["m2"]


def test_a_slow_machine_and_the_loss_of_compiled_modules_are_named_first(machines: Machines) -> None:
    machines.change("m1", load_s=15)
    machines.change("m2", is_compiled=True)
    steps, members = machines.inspect()
    slow, uncompiled = steps.risks(members, is_assembled=True)
    assert slow.startswith("m1 needs 15 s") and uncompiled.startswith("m2 would lose")
    assert list(steps.risks(members)) == [slow]


class Agents(Machines):
    """Four agents whose trials note who else holds the lock.  Threads take turns in the simulator."""

    def __init__(self, shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
        self.shell = shell
        self.failing = ""
        self.verbs: set[str] = set()
        self.waves: list[list[str]] = []
        self.trials = {name: self._trial(name) for name in shell.fleet.agents}
        turn, try_ask, run_together = threading.Lock(), ClientSession.try_ask, upgrade.Upgrade._run_together

        def in_turn(session: ClientSession, verb: str, *more: Any, **args: Any) -> Any:
            with turn:
                self.verbs.add(verb)
                return try_ask(session, verb, *more, **args)

        def noting_wave(steps: upgrade.Upgrade, wave: list[upgrade.Member]) -> list[str]:
            self.waves.append([member.installed.machine for member in wave])
            self._together = threading.Barrier(len(wave))
            try:
                return run_together(steps, wave)
            finally:
                self._together = threading.Barrier(1)

        self._together = threading.Barrier(1)
        monkeypatch.setattr(ClientSession, "try_ask", in_turn)
        monkeypatch.setattr(upgrade.Upgrade, "_run_together", noting_wave)

    def _trial(self, name: str) -> Any:
        def states() -> Iterator[Progress]:
            self._together.wait(60)  # the trials of a wave do overlap
            yield Progress(False, "rolled-back" if name == self.failing else "kept", "")

        trial = super()._trial(name)
        trial.await_change.side_effect = states()
        return trial

    def run_instances(self, template: str, rules: str, *agents: str) -> None:
        content = f"{SERVICE}[X-Fleet]\nMachineID=%i\n[X-Argosy]\n{rules}\n"
        self.shell.ask("unit.submit", {"files": [{"name": f"{template}@.service", "content": content}]})
        self.shell.ask("unit.start", {"units": [f"{template}@{agent}" for agent in agents]})

    def upgrade_all(self, parallel: int) -> list[str]:
        steps, members = self.inspect()
        members = steps.plan(members)
        steps.check_slots(members, parallel)
        return steps.run_all(members, parallel)


@pytest.fixture
def agents(monkeypatch: pytest.MonkeyPatch) -> Iterator[Agents]:
    monkeypatch.setattr(upgrade, "CHECK_S", 0.0)
    monkeypatch.setattr(upgrade, "describe", lambda _: Description("0.12.0", "amd64", "b"))
    with open_shell(1, agents=4) as shell, monkeypatch.context() as patch:  # It is undone before the shell's own.
        shell.world.run(2)
        yield Agents(shell, patch)


def test_agents_go_together_within_the_lock_and_max_unavailable(agents: Agents) -> None:
    agents.run_instances("db", "", "a1", "a2")
    agents.run_instances("web", "MaxUnavailable=2", "a1", "a2", "a3", "a4")
    with pytest.raises(AddError, match="argosy lock set-max 3 --group default"):
        agents.upgrade_all(3)
    assert not agents.trials["a1"].copy.called
    agents.shell.ask("lock.set-max", {"max": 3})
    assert agents.upgrade_all(3) == ["a1", "a3", "a2", "a4"]
    assert agents.waves == [["a1", "a3"], ["a2", "a4"]]
    assert not agents.holders()
    assert "unit.list" not in agents.verbs


def test_a_rollback_stops_the_upgrade_after_its_wave(agents: Agents) -> None:
    agents.shell.ask("lock.set-max", {"max": 2})
    agents.failing = "a1"
    with pytest.raises(AddError, match="a1 was rolled back"):
        agents.upgrade_all(2)
    assert [name for name, trial in agents.trials.items() if trial.begin.called] == ["a1", "a2"]
    assert not agents.holders()


def test_a_wave_has_one_storage_member_and_only_dispensable_instances() -> None:
    wave = Wave({"default": 10}, lambda unit: 2 if unit == "proxy.service" else 5)
    daemon = next(iter(STORAGE_UNITS))
    assert not wave.add(Agent("default", (daemon, "proxy.service")))
    assert "storage" in wave.add(Agent("default", (daemon,)))
    assert not wave.add(Agent("default", ("proxy.service",)))
    assert "proxy.service" in wave.add(Agent("default", ("proxy.service",)))
    assert not wave.add(Agent("other", ()))
    assert "no further slot" in wave.add(Agent("other", ()))


def test_the_single_services_of_an_application_go_in_different_waves(agents: Agents) -> None:
    """A database cluster in a Compose file has one service for each member."""
    content = f"{SERVICE}[X-Fleet]\nMachineID={{}}\n[X-Argosy]\nApplication=shop\nUpdate=monitor 0s\n"
    files = [{"name": f"shop-db{number}.service", "content": content.format(f"a{number}")} for number in (1, 2)]
    agents.shell.ask("app.deploy", {"name": "shop", "files": files})
    agents.shell.ask("lock.set-max", {"max": 2})
    agents.upgrade_all(2)
    assert agents.waves == [["a1", "a3"], ["a2", "a4"]]


def test_copies_of_a_global_unit_that_are_down_count_against_its_half(agents: Agents) -> None:
    content = f"{SERVICE}[X-Fleet]\nGlobal=yes\n"
    agents.shell.fleet.books.everywhere.add("proxy.service")
    agents.shell.ask("unit.submit", {"files": [{"name": "proxy.service", "content": content}]})
    agents.shell.ask("unit.start", {"units": ["proxy"]})
    steps, members = agents.inspect()
    steps.plan(members)
    half = steps._dispensable("proxy.service")
    assert half == len(agents.shell.fleet.machines) // 2
    agents.shell.fleet.machines[-1].place.shims["proxy.service"].end(0)
    agents.shell.world.run(1)
    assert steps._dispensable("proxy.service") == half - 1


def test_a_wave_takes_a_percentage_of_the_instances(agents: Agents) -> None:
    agents.run_instances("web", "MaxUnavailable=80%", "a1", "a2", "a3", "a4")
    agents.shell.ask("lock.set-max", {"max": 4})
    agents.upgrade_all(4)
    assert agents.waves == [["a1", "a2", "a3"]]


def test_a_hundred_busy_agents_need_twelve_waves_at_a_tenth() -> None:
    assert count_waves("10%") == 12


def test_a_lost_machine_is_skipped_on_request_and_keeps_new_values_off(
    machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    shell = machines.shell
    lost = shell.fleet.machines[-1]
    shell.fleet._about["a1"] = {"trial_from": "0.10.0"}
    lost.crash()
    lost.start()
    shell.world.run(8)
    lost.crash()
    while shell.ask("machine.show", {"machine": "a1"})["state"] != "lost":
        shell.world.run(5)
    machines.trials["a1"].progress.side_effect = AddError("a1 does not answer")
    monkeypatch.setattr(ClientSession, "ssh", lambda _: {})
    monkeypatch.setattr(command, "split_host_port", lambda address: (address, 0))  # Simulated ones have no port.
    monkeypatch.setattr(command, "Remote", nullcontext)
    monkeypatch.setattr(command, "_reach", lambda destination: machines.trials[destination.removeprefix("root@")])
    monkeypatch.setattr(command, "_save", lambda *_: "saved")
    words = ("cluster", "upgrade", "--package", __file__, "--json")

    refused = shell.run(*words)
    assert refused.exit_code == 1 and "--skip-lost" in refused.output and not machines.kept
    assert "a1 still has 0.10.0" in shell.run(*words, "--skip-lost").output and not machines.kept
    assert json.loads(shell.run(*words, "--skip-lost", "--force").stdout)["skipped"] == ["a1"]
    assert sorted(machines.kept) == ["m1", "m2", "m3"]


@pytest.mark.parametrize(
    ("installed", "wanted", "step"),
    [
        ("0.10.0", "0.12.0", r"with m1 \(0.10.0\); first upgrade to 0.11.0"),
        ("0.12.0", "0.10.0", "nothing older than 0.11.0"),
        ("0.12.0", "0.14.0", "first upgrade to 0.13.0"),
    ],
)
def test_a_larger_gap_is_refused_before_any_change(machines: Machines, monkeypatch, installed, wanted, step) -> None:
    for name in machines.trials:
        machines.change(name, version=installed if name == "m1" else "0.12.0")
    monkeypatch.setattr(upgrade, "describe", lambda _: Description(wanted, "amd64", "b"))
    with pytest.raises(AddError, match=step):
        machines.upgrade()
    assert not any(trial.copy.called for trial in machines.trials.values())


def test_a_machine_is_not_upgraded_beside_one_that_is_two_versions_behind(machines: Machines) -> None:
    behind = machines.shell.fleet.machines[-1]
    machines.shell.fleet._about["a1"] = {"trial_from": "0.10.0"}
    behind.crash()
    behind.start()
    machines.shell.world.run(8)
    with pytest.raises(AddError, match=r"with a1 \(0.10.0\)"):
        machines.upgrade("m1")
    assert not machines.trials["m1"].copy.called


def test_stopped_hosts_take_any_version_unless_others_still_run(machines: Machines, monkeypatch) -> None:
    monkeypatch.setattr(upgrade, "describe", lambda _: Description("0.15.0", "amd64", "b"))
    for name in machines.trials:
        machines.change(name, holds_lease=False)
    with pytest.raises(AddError, match="stop all hosts"):
        machines.upgrade("m1")
    assert not machines.trials["m1"].copy.called
    machines.upgrade()
    assert all(trial.install_unguarded.called for trial in machines.trials.values())
