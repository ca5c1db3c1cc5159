"""A planned move leaves neither data nor a running job behind, and what it stops comes back."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from actors.operator.verbs.unit import WHY
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.files.written import Written
from argosy_core.rules.records.machines import Devices
from argosy_core.rules.workloads import HealthChanged
from kernel.sim import Faults, World

from ..apps.shop import exit_with
from ..apps.test_depends_on import CHECKED, HEALTHY, Composed
from ..folders import SimFolders
from ..ports.processes import SimContainers, SimHandle
from ..retiring import operating, retire
from ..shell import Shell
from ..updates.estate import Estate

ALWAYS = {"restart": "always"}
SITE = {"search": CHECKED, "web": ALWAYS | {"depends_on": {"search": HEALTHY}}}
ADDRESS = "100.70.1.2"


@pytest.fixture
def estate(request: pytest.FixtureRequest) -> Iterator[Estate]:
    with World(1, Faults()) as world:
        yield Estate(world, size=getattr(request, "param", 3))


@pytest.fixture
def shop(estate: Estate, monkeypatch: pytest.MonkeyPatch) -> Composed:
    return Composed(estate, monkeypatch)


@pytest.fixture
def shell(estate: Estate) -> Iterator[Shell]:
    with operating(estate.fleet) as shell:
        yield shell


def spare_the_shell(estate: Estate) -> None:
    """Keep units off the machine of the command line, which could not follow its own retirement to the end."""
    estate.ask("machine.drain", machine="m1")


def refusal(shell: Shell, *words: str) -> str:
    result = shell.run(*words)
    assert result.exit_code, result.output
    return result.output


def spoil(shop: Composed, unit: str) -> None:
    """The check of a service fails from now on, also after a restart."""
    shop.check_s = 1e9
    shop.stage.machine(shop.stage.where(unit)).place.shims[f"{unit}.service"].emit(HealthChanged("unhealthy"))
    shop.world.run(1)


def break_except_on(home: str, unit: str, monkeypatch: pytest.MonkeyPatch) -> None:
    run = SimHandle.run

    def run_or_exit(handle: SimHandle, step: str, command: Any) -> None:
        run(handle, step, command)
        shim = handle._shim
        if isinstance(command, ContainerRun) and shim.unit == unit and shim.workloads.machine.name != home:
            main = shim.main
            shim.workloads.world.call_later(0.3, lambda: exit_with(1, shim, main))

    monkeypatch.setattr(SimHandle, "run", run_or_exit)


# -- what must stop first comes back ------------------------------------------------------------------


@pytest.mark.parametrize("estate", [3, 1], indirect=True)
def test_a_drained_service_does_not_wait_for_an_unhealthy_dependency(estate: Estate, shop: Composed) -> None:
    assert not shop.up(SITE)
    spoil(shop, "shop-search")
    home = estate.where("shop-web")
    shop.started.clear()
    estate.ask("machine.drain", machine=home, deadline_s=2.0, no_block=True)
    estate.world.run(5)
    estate.ask("machine.undrain", machine=home)
    estate.wait(lambda: "web" in shop.started and estate.where("shop-web"), 10)


def test_a_service_that_could_not_start_again_is_not_stopped(estate: Estate, shop: Composed, shell: Shell) -> None:
    assert not shop.up(SITE | {"web": {"depends_on": {"search": HEALTHY}, "restart": "on-failure:3"}})
    spoil(shop, "shop-search")
    home = estate.where("shop-web")
    shell.ok("machine", "drain", home, "--no-block")
    estate.world.run(10)
    assert estate.where("shop-web") == home
    for machine in estate.fleet.machines:  # Only one of them is the leader.
        answer = machine.host.control.ask(WHY("shop-web"), block=False)
        estate.wait(lambda answer=answer: answer.done)
        assert "could not start again without shop-search.service" in answer.get()["reason"]


def test_a_service_that_fails_on_its_next_machine_fails_the_drain_and_returns(
    estate: Estate, shop: Composed, shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert not shop.up({"web": ALWAYS})
    home = estate.where("shop-web")
    break_except_on(home, "shop-web.service", monkeypatch)
    assert "not all of its services work on their next machines: shop-web" in refusal(shell, "machine", "drain", home)
    shell.ok("machine", "undrain", home)
    estate.wait(lambda: estate.where("shop-web") == home, 10)
    shop.started.clear()
    estate.world.run(10)
    assert not shop.started


def deploy_on_m2(estate: Estate, shop: Composed, services: dict[str, Any], monkeypatch: pytest.MonkeyPatch) -> None:
    """Deploy services whose later starts wait for Docker's default interval of health checks."""
    for name in ("m1", "m3"):
        estate.ask("machine.drain", machine=name)
    assert not shop.up(services)
    for name in ("m1", "m3"):
        estate.ask("machine.undrain", machine=name)
    shop.check_s = 30.0
    shop.started.clear()
    run = SimHandle.run

    def run_unchecked(handle: SimHandle, step: str, command: Any) -> None:
        if isinstance(command, ContainerRun) and "Healthcheck" in command.create:
            handle._shim.emit(HealthChanged("starting"))
        run(handle, step, command)

    monkeypatch.setattr(SimHandle, "run", run_unchecked)


def test_a_drain_outlasts_the_default_timeout_while_services_start(
    estate: Estate, shop: Composed, shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    once = CHECKED | {"restart": "no"}
    deploy_on_m2(estate, shop, {"db": once, "api": once | {"depends_on": {"db": HEALTHY}}}, monkeypatch)
    shell.ok("machine", "drain", "m2")
    assert shop.started == ["db", "db healthy", "api", "api healthy"]


def test_a_caller_with_a_timeout_is_only_warned_of_a_service_that_is_starting(
    estate: Estate, shop: Composed, monkeypatch: pytest.MonkeyPatch
) -> None:
    deploy_on_m2(estate, shop, {"db": CHECKED}, monkeypatch)
    warnings = estate.ask("machine.drain", machine="m2", within=5.0)["warnings"]
    assert any("not healthy yet: shop-db.service on m" in warning for warning in warnings)


def test_a_drain_does_not_blame_a_service_that_exits_until_its_database_is_back(
    estate: Estate, shop: Composed, shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    deploy_on_m2(estate, shop, {"db": CHECKED, "api": ALWAYS | {"depends_on": {"db": HEALTHY}}}, monkeypatch)
    run = SimHandle.run

    def run_or_exit(handle: SimHandle, step: str, command: Any) -> None:
        run(handle, step, command)
        shim = handle._shim
        if isinstance(command, ContainerRun) and shim.unit == "shop-api.service" and "db healthy" not in shop.started:
            main = shim.main
            estate.world.call_later(0.5, lambda: exit_with(1, shim, main))

    monkeypatch.setattr(SimHandle, "run", run_or_exit)
    shell.ok("machine", "drain", "m2")
    assert shop.started[-2:] == ["db healthy", "api"]


def test_a_service_stays_while_its_unhealthy_dependency_starts_elsewhere(
    estate: Estate, shop: Composed, shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    deploy_on_m2(estate, shop, SITE | {"web": {"depends_on": {"search": HEALTHY}}}, monkeypatch)
    spoil(shop, "shop-search")
    output = refusal(shell, "--timeout", "10", "machine", "drain", "m2")
    assert estate.where("shop-search") != "m2" and estate.where("shop-web") == "m2"
    assert "shop-web.service keeps running, because it could not start again: it comes after shop-search" in output


def test_a_repeated_drain_does_not_wait_for_what_a_deadline_has_stopped(estate: Estate, shell: Shell) -> None:
    estate.run_containers(db="[Container]\nImage=box:1\nVolume=data:/data\n")
    estate.world.run(2)
    home = estate.where("db")
    shell.ok("machine", "drain", home, "--deadline", "1s")
    began = estate.world.now
    shell.ok("machine", "drain", home)
    assert estate.world.now < began + 5


@pytest.fixture
def addresses(monkeypatch: pytest.MonkeyPatch) -> dict[str, tuple[str, ...]]:
    """The addresses of each machine."""
    found: dict[str, tuple[str, ...]] = {}

    def find_devices(port: SimContainers, done: Any) -> None:
        done(Devices(addresses=found.get(port.workloads.machine.name, ())))

    monkeypatch.setattr(SimContainers, "find_devices", find_devices)
    return found


def test_a_bound_port_keeps_a_service_on_the_machine_with_the_address(
    addresses: dict[str, tuple[str, ...]], estate: Estate, shell: Shell
) -> None:
    addresses["m2"] = (ADDRESS,)
    estate.world.run(5)
    estate.run_containers(admin=f"[Container]\nImage=box:1\nPublishPort={ADDRESS}:8080:8080\n")
    assert estate.where("admin") == "m2"
    assert f"it lacks the address {ADDRESS}" in refusal(shell, "machine", "drain", "m2")
    estate.run_containers(other="[Container]\nImage=box:1\nPublishPort=100.70.9.9:8081:8080\n")
    estate.machine("m2").crash()
    estate.world.run(20)
    assert not estate.where("admin")


# -- no data stays behind -----------------------------------------------------------------------------


def deploy_with_unnamed_volume(estate: Estate, shop: Composed) -> str:
    for machine in estate.fleet.machines:
        machine.place.image_volumes = ("/var/lib/postgresql/data",)
    assert not shop.up({"db": ALWAYS})
    return estate.where("shop-db")


def test_an_unnamed_volume_keeps_its_service_from_every_planned_move(
    estate: Estate, shop: Composed, shell: Shell
) -> None:
    home = deploy_with_unnamed_volume(estate, shop)
    estate.put(**dict.fromkeys("ab", f"[X-Fleet]\nMachineID={home}\n"))
    estate.do("unit.start", "a", "b")
    assert estate.ask("cluster.rebalance")["moves"] == []
    estate.do("unit.destroy", "a", "b")
    for command in ("retire", "drain"):
        output = refusal(shell, "machine", command, home)
        assert f"keeps data in an unnamed volume on {home}" in output and "deploy the application again" in output
    assert shop.started == ["db"]


def test_the_verdict_and_the_doctor_name_an_unnamed_volume(estate: Estate, shop: Composed) -> None:
    home = deploy_with_unnamed_volume(estate, shop)
    reason = f"shop-db.service keeps data in an unnamed volume on {home}, and would wait for that machine"
    survival = shop.status()["survival"]
    assert survival["answer"] == "no" and reason in survival["reasons"]
    assert reason in [problem["summary"] for problem in estate.ask("doctor")["missing"]]


def test_a_service_that_a_deadline_stops_waits_for_its_data_through_a_reboot(
    estate: Estate, shop: Composed, shell: Shell
) -> None:
    home = deploy_with_unnamed_volume(estate, shop)
    shell.ok("machine", "drain", home, "--deadline", "1s")
    assert "keeps data in an unnamed volume or a written file" in refusal(shell, "machine", "retire", home)
    estate.machine(home).crash(power=True)
    estate.world.run(20)
    assert shop.started == ["db"] and "it waits for a lost machine" in estate.why("shop-db")
    estate.machine(home).start()
    estate.ask("machine.undrain", machine=home)
    estate.wait(lambda: estate.where("shop-db") == home)
    estate.world.run(10)
    estate.machine(home).crash(power=True)
    estate.world.run(60)
    assert shop.started == ["db", "db"] and "it waits for a lost machine" in estate.why("shop-db")


def test_a_stopped_service_keeps_its_data_until_it_is_unloaded(estate: Estate, shop: Composed, shell: Shell) -> None:
    home = deploy_with_unnamed_volume(estate, shop)
    shell.ok("app", "stop", "shop")
    assert "argosy unit unload shop-db.service" in refusal(shell, "machine", "retire", home)
    shell.ok("machine", "drain", home, "--deadline", "1s")
    estate.world.run(2)
    assert f"it waits for {home}" in estate.why("shop-db")
    shell.ok("unit", "unload", "shop-db")
    estate.world.run(2)
    shell.ok("app", "start", "shop")
    assert estate.where("shop-db") not in ("", home)


@pytest.fixture
def writers(monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """The machines on which the shipped file has been written."""
    machines = set[str]()

    def written(folders: SimFolders, _: str, digests: dict[str, bytes], done: Any) -> None:
        done([Written(source, "/copies/1", False) for source in digests if folders._machine.name in machines], None)

    monkeypatch.setattr(SimFolders, "written", written)
    return machines


def deploy_with_writable_file(estate: Estate, shell: Shell, folder: Path) -> str:
    (folder / "settings.json").write_text("{}")
    (folder / "web.container").write_text(
        "[Container]\nImage=box:1\nNetwork=none\n[X-Argosy]\nFile=./settings.json,mount=rw\nUpdate=monitor 1s\n"
    )
    shell.ok("app", "deploy", str(folder), "--name", "wiki")
    return estate.where("wiki-web")


def test_a_file_keeps_its_service_as_soon_as_it_is_written(
    writers: set[str], estate: Estate, shell: Shell, tmp_path: Path
) -> None:
    first = deploy_with_writable_file(estate, shell, tmp_path)
    shell.ok("machine", "drain", first)
    home = estate.where("wiki-web")
    writers.add(home)
    for command in ("drain", "retire"):
        assert "argosy app cp" in refusal(shell, "machine", command, home)
    assert estate.where("wiki-web") == home
    writers.clear()
    estate.wait(lambda: estate.where("wiki-web") not in ("", home))


def test_the_written_file_of_an_unloaded_service_stays_only_on_request(
    writers: set[str], estate: Estate, shell: Shell, tmp_path: Path
) -> None:
    spare_the_shell(estate)
    home = deploy_with_writable_file(estate, shell, tmp_path)
    writers.add(home)
    shell.ok("unit", "unload", "wiki-web")
    assert "add '--leave /copies/1'" in refusal(shell, "machine", "retire", home)
    assert f"/copies/1 stays on {home}" in retire(shell, home, "--leave", "/copies/1")


# -- jobs ---------------------------------------------------------------------------------------------


@pytest.mark.parametrize("volume", ["", "Volume=data:/data\n"], ids=["plain", "with a volume"])
def test_a_retirement_waits_for_a_running_job(estate: Estate, shop: Composed, shell: Shell, volume: str) -> None:
    spare_the_shell(estate)
    estate.run_containers(report=f"[Container]\nImage=box:1\n{volume}[Service]\nType=oneshot\n")
    home = estate.where("report")
    estate.fleet.data[home]["data"] = b"begin"
    shell.ok("machine", "retire", home, "--no-block")
    estate.world.run(15)
    assert estate.log() == ["+report"]
    assert "waiting for the job report.service" in shell.ok("cluster", "operations")
    shop.complete("report.service")
    retire(shell, home)
    assert shop.started == ["report"]
