"""Only evidence against an update halts its round, and what has held a machine up does not hold up the others."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest

from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.troubles.kinds import KINDS
from argosy_core.rules.troubles.trouble import Kind
from argosy_core.rules.updates.rounds import RETURN_S
from argosy_core.rules.workloads import Ended, HealthChanged
from kernel.sim import Faults, World

from ..ports.processes import SimHandle
from .estate import WEB, Estate, SlowEstate

DAY_S = 86400.0
_VOTERS = ("m1", "m2", "m3")
_JOB = "[Container]\nImage=job:1\n[Service]\nType=oneshot\n[X-Fleet]\nMachineID={}\n"
_IMPATIENT = "Update=deadline 20s\n"
_STARTS_FIRST = "OnPartition=keep\nUpdate=order start-first, deadline 20s\n"


@pytest.fixture
def world() -> Iterator[World]:
    with World(1, Faults()) as world:
        yield world


def deploy_on_agent(estate: Estate, **settings: str) -> None:
    """Run the service ``web`` of each application on ``a1``, which is therefore not the canary."""
    for voter in _VOTERS:
        estate.ask("machine.drain", machine=voter)
    for name, more in settings.items():
        text = f"{WEB}[X-Argosy]\nApplication={name}\n{more}"
        estate.ask("app.deploy", name=name, files=[{"name": f"{name}-web.container", "content": text}])
        estate.wait(lambda name=name: estate.ask("app.releases", name=name)[-1]["ended"], 60)
    for voter in _VOTERS:
        estate.ask("machine.undrain", machine=voter)


def at_later_starts(patch: pytest.MonkeyPatch, unit: str, act: Callable[..., None]) -> None:
    run = SimHandle.run

    def run_or_act(handle: SimHandle, step: str, command: object) -> None:
        if handle._shim is not None and handle._shim.unit == f"{unit}.service" and isinstance(command, ContainerRun):
            act(handle._shim, step, lambda: run(handle, step, command))
        else:
            run(handle, step, command)

    patch.setattr(SimHandle, "run", run_or_act)


def crash(shim, step: str, _: Callable[[], None]) -> None:
    shim.ends["main"] = Ended(step, True, 1)
    shim.emit(shim.ends["main"])
    shim.end(0)


def rebooted(estate: Estate) -> set[str]:
    return {machine for machine, event, _ in estate.events if event == "reboot"}


@pytest.mark.parametrize("package", ["docker.io", "linux"])
def test_a_service_that_starts_nowhere_does_not_count(world: World, monkeypatch, package: str) -> None:
    """A kernel is installed before the drain, so the service's own machine cannot speak for the old packages."""
    estate = SlowEstate(world, monkeypatch, agents=1)
    deploy_on_agent(estate, lab=_IMPATIENT)
    at_later_starts(monkeypatch, "lab-web", crash)
    estate.offer(package)
    estate.wait(lambda: len(rebooted(estate)) == 4, 200)
    estate.round("done")
    assert {row["state"] for row in estate.ask("machine.list")} == {"ready"}


@pytest.mark.parametrize("package", ["docker.io", "linux"])
def test_a_service_that_needs_several_starts_does_not_excuse_the_update(
    world: World, monkeypatch, package: str
) -> None:
    """It is tried on its own machine, or on a witness if that has installed the packages before its drain."""
    estate = SlowEstate(world, monkeypatch, agents=1)
    deploy_on_agent(estate, shop="Update=deadline 60s\n")
    first_starts: dict[str, float] = {}

    def start(shim, step: str, run: Callable[[], None]) -> None:
        machine = shim.workloads.machine.name
        if machine in estate.updated() or world.now < first_starts.setdefault(machine, world.now) + 35:
            crash(shim, step, run)
        else:
            run()

    at_later_starts(monkeypatch, "shop-web", start)
    estate.offer(package)
    estate.wait(lambda: first_starts, 200)
    estate.round("halted")
    assert rebooted(estate) == {"m1"}


def test_a_machine_whose_service_would_not_start_again_is_skipped_until_it_is_forced(world: World, monkeypatch) -> None:
    monkeypatch.setitem(KINDS, Kind.UPDATES_OVERDUE, KINDS[Kind.UPDATES_OVERDUE]._replace(delay_s=5.0))
    estate = SlowEstate(world, monkeypatch, agents=1)
    deploy_on_agent(estate, lab=_STARTS_FIRST)
    at_later_starts(monkeypatch, "lab-web", crash)
    estate.update()
    estate.wait(lambda: rebooted(estate) == set(_VOTERS), 200)
    number = estate.round("done")["number"]
    estate.skip(DAY_S)
    estate.await_alert("argosy machine reboot --force a1")
    assert estate.round("done")["number"] == number
    assert estate.where("lab-web") == "a1" and "-lab-web" not in estate.log()

    estate.ask("machine.reboot", machines=["a1"], force=True)
    estate.wait(lambda: "a1" in rebooted(estate), 120)
    estate.round("done")
    assert "a1" in estate.updated()
    assert not [problem for problem in estate.problems() if problem.startswith("updates-")]


def test_a_broken_service_does_not_wait_for_another_application(world: World, monkeypatch) -> None:
    estate = SlowEstate(world, monkeypatch, agents=1)
    deploy_on_agent(estate, shop="", lab="Update=deadline 1h\n")
    at_later_starts(monkeypatch, "lab-web", lambda shim, *_: shim.emit(HealthChanged("starting")))
    estate.break_on_updated_machines(monkeypatch, "shop-web")
    estate.update()
    estate.wait(lambda: not estate.where("shop-web"), 120)
    estate.wait(lambda: estate.where("shop-web") == "a1", 30)
    estate.round("halted")
    estate.await_alert("apt-get install --allow-downgrades docker.io=0 && apt-mark hold docker.io")


@pytest.mark.parametrize("busy", [("m1",), pytest.param(("m1", "m2"), marks=pytest.mark.thorough("a further case"))])
def test_a_machine_that_waits_for_work_lets_the_others_go_first(
    world: World, monkeypatch, busy: tuple[str, ...]
) -> None:
    estate = SlowEstate(world, monkeypatch)
    estate.run_containers(**{f"job-{machine}": _JOB.format(machine) for machine in busy})
    free = set(_VOTERS).difference(busy)
    for version in ("1", "2"):
        estate.offer(f"docker.io {version}")
        for system in estate.systems.values():
            system.search()
        wanted = {"docker.io": version}
        estate.wait(lambda wanted=wanted: all(estate.systems[name].installed == wanted for name in free), 150)
        estate.wait(lambda: not estate.holders() and all(machine.alive for machine in estate.fleet.machines), 60)
        estate.round("waiting for the job")
    assert estate.updated() == free
    for machine in busy:
        estate.end(f"job-{machine}", status=0)  # A failed job would run again after the reboot, and be waited for.
    estate.wait(lambda: not any(system.available for system in estate.systems.values()), 200)


def reboot_without_containers(world: World, monkeypatch: pytest.MonkeyPatch) -> Estate:
    estate = SlowEstate(world, monkeypatch, size=1)
    estate.offer("linux", soak=DAY_S, trial_limit=5.0)
    estate.wait(lambda: not estate.machine("m1").alive, 90)
    estate.wait(lambda: estate.machine("m1").alive)
    estate.machine("m1").place.runtime_failure = "runc create failed"
    world.run(30)
    return estate


def test_probes_may_fail_until_the_deadline_of_the_turn(world: World, monkeypatch) -> None:
    estate = reboot_without_containers(world, monkeypatch)
    estate.skip(RETURN_S - 120)
    world.run(30)
    estate.machine("m1").place.runtime_failure = ""
    estate.round("done")
    assert estate.state("m1") == "ready"
    assert not estate.notified


def test_a_repair_before_the_deadline_does_not_clear_the_update(world: World, monkeypatch) -> None:
    estate = reboot_without_containers(world, monkeypatch)
    estate.systems["m1"].changes += 1
    estate.machine("m1").place.runtime_failure = ""
    assert "the container probe has passed only with other packages" in estate.round("halted")["reason"]
    estate.await_alert("apt-mark hold linux")


@pytest.mark.parametrize("meanwhile", ["nothing", "relapse", "reinstallation", "older kernel"])
def test_a_quarantine_ends_by_itself_after_a_soak_with_the_same_packages(
    world: World, monkeypatch, meanwhile: str
) -> None:
    estate = reboot_without_containers(world, monkeypatch)
    place = estate.machine("m1").place
    estate.skip(RETURN_S)
    estate.round("halted")
    place.runtime_failure = ""
    estate.systems["m1"].changes += meanwhile == "reinstallation"
    if meanwhile == "older kernel":
        estate.systems["m1"].kernel = "6.0"
    world.run(130)
    assert estate.state("m1") == "quarantined"
    if meanwhile == "relapse":
        place.runtime_failure = "runc create failed"
        world.run(70)
        place.runtime_failure = ""
    estate.skip(DAY_S)
    world.run(70)
    expected = ("ready", "done") if meanwhile == "nothing" else ("quarantined", "halted")
    assert (estate.state("m1"), estate.ask("machine.updates")["round"]["state"]) == expected
