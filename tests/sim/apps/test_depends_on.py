"""``depends_on`` of a Compose file orders starts, and with ``restart: true`` carries restarts; nothing else."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import msgspec
import pytest

from argosy.cli.apps.projects.folder import units_of
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.workloads import HealthChanged
from kernel.sim import Faults, World

from ...argosy_core.rules.compose.projects import project, volume
from ..ports.processes import SimHandle
from ..stage import Stage
from .shop import Shop, arguments, service

HEALTHY, COMPLETED = {"condition": "service_healthy"}, {"condition": "service_completed_successfully"}
CHECKED = {"restart": "always", "healthcheck": {"test": ["CMD", "true"]}}
VOLUMES = {
    "data": {"name": "shop_data"},
    "two": {"name": "shop_two"},
    "three": {"name": "shop_three"},
    "memory": {"name": "shop_memory", "driver_opts": {"type": "tmpfs", "device": "tmpfs"}},
}
SHOP: dict[str, Any] = {
    "db": CHECKED,
    "migrate": {"depends_on": {"db": HEALTHY}},
    "web": {"restart": "always", "depends_on": {"db": HEALTHY, "migrate": COMPLETED}},
}


class Composed(Shop):
    """Containers become healthy after ``check_s``; ``started`` has their starts and those moments."""

    check_s = 1.0

    def __init__(self, stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(stage, monkeypatch)
        run = SimHandle.run

        def run_container(handle: SimHandle, step: str, command: Any) -> None:
            run(handle, step, command)
            if isinstance(command, ContainerRun) and (shim := handle._shim) is not None and shim.unit != "throwaway":
                name, main = shim.unit.removeprefix("shop-").removesuffix(".service"), shim.main
                name = name.removesuffix(":side-1")
                self.started.append(name)

                def check() -> None:
                    if shim.alive and shim.main is main:
                        self.started.append(f"{name} healthy")
                        shim.emit(HealthChanged("healthy"))

                if command.create.get("Healthcheck"):
                    self.world.call_later(self.check_s, check)

        monkeypatch.setattr(SimHandle, "run", run_container)

    def submit(self, services: dict[str, Any]) -> None:
        """Begin a release."""
        self.started.clear()
        alone = {name: {"network_mode": "none"} | keys for name, keys in services.items()}
        units = units_of(project(alone, volumes=VOLUMES))
        self.fleet.do("app.deploy", name="shop", files=msgspec.to_builtins(units.files), replicas=units.replicas)

    def up(self, services: dict[str, Any], *jobs: str, fails: str = "") -> str:
        """Deploy, and let these jobs complete; returns why the release has failed."""
        self.submit(services)
        for job in jobs:
            self.world.run(5)
            self.started.append(f"{job} ends")
            self.complete(f"shop-{job}.service")
        if fails:
            self.stage.wait(lambda: fails in self.started)
            self.stage.end(f"shop-{fails}")
        return str(self.ended(400)["reason"])

    def after(self, verb: str, *units: str) -> list[str]:
        """What a command starts."""
        self.started.clear()
        self.stage.do(f"unit.{verb}", *(f"shop-{unit}" for unit in units), no_block=True)
        self.world.run(5)
        return self.started

    def stopped(self) -> dict[str, str]:
        """What the doctor says about stopped services, each with its command."""
        problems = self.fleet.do("doctor")["problems"]
        return {one["summary"]: one["fix"] for one in problems if one["id"].startswith("stopped/")}

    def cut_power(self, unit: str) -> Any:
        self.started.clear()
        machine = self.stage.machine(self.stage.where(f"shop-{unit}"))
        machine.crash()
        return machine


@pytest.fixture
def shop(monkeypatch: pytest.MonkeyPatch) -> Iterator[Composed]:
    with World(1, Faults()) as world:
        yield Composed(Stage(world, 1, before=lambda fleet: setattr(fleet, "has_engines", True)), monkeypatch)


def proxied(replicas: int, dependency: dict[str, Any] = HEALTHY, **more: Any) -> dict[str, Any]:
    api = CHECKED | {"deploy": {"replicas": replicas}} | more
    return {"api": api, "proxy": {"restart": "always", "depends_on": {"api": dependency}}}


def test_a_database_stops_and_restarts_alone(shop: Composed) -> None:
    assert not shop.up(SHOP, "migrate")
    assert shop.started == ["db", "db healthy", "migrate", "migrate ends", "web"]
    assert shop.after("restart", "db") == ["db", "db healthy"]
    shop.after("stop", "db")
    assert list(shop.running()) == ["web"]
    assert shop.after("start", "db") == ["db", "db healthy"]


def test_starts_and_stops_keep_their_order_and_repeat_no_job(shop: Composed) -> None:
    shop.up(SHOP, "migrate")
    shop.after("stop", "db", "web")
    assert shop.stage.log()[-2:] == ["-shop-web", "-shop-db"]
    assert shop.after("start", "web") == ["db", "db healthy", "web"]


def test_a_power_cut_of_all_machines_repeats_no_job(shop: Composed) -> None:
    shop.up(SHOP, "migrate")
    shop.started.clear()
    for machine in shop.fleet.machines:
        machine.crash()
    for machine in shop.fleet.machines:
        machine.start()
    shop.world.run(30)
    assert set(shop.running()) == {"db", "web"} and "migrate" not in shop.started
    assert (shop.status()["state"], shop.status()["healthy"]) == ("running", 3)
    shop.after("stop", "web")
    assert shop.after("start", "web") == ["web"]
    assert shop.after("restart", "migrate") == ["migrate"]


@pytest.mark.parametrize("is_drained", [False, True])
def test_a_job_that_leaves_its_machine_is_not_repeated(shop: Composed, is_drained: bool) -> None:
    shop.up(SHOP, "migrate")
    shop.started.clear()
    home = next(row["machine"] for row in shop.status()["instances"] if "migrate" in row["unit"])
    if is_drained:
        shop.fleet.do("machine.drain", machine=home)
    else:
        shop.stage.machine(home).crash()
    shop.world.run(20)
    assert "migrate" not in shop.started and shop.stage.state(home) == ("drained" if is_drained else "lost")
    assert not [one for one in shop.fleet.do("doctor")["problems"] if one["check"] == "units"]
    shop.stage.do("unit.start", "shop-migrate")
    assert not shop.up(SHOP) and shop.started == []
    assert not shop.up(SHOP | {"migrate": SHOP["migrate"] | {"image": "app:2"}}, "migrate")


def prepared(source: str) -> dict[str, Any]:
    """A job prepares a volume or a directory of the machine for a service."""
    mounts = {"volumes": [volume(source, "/data") | ({"type": "bind"} if source.startswith("/") else {})]}
    return {"chown": mounts, "web": mounts | {"restart": "always", "depends_on": {"chown": COMPLETED}}}


@pytest.mark.parametrize(("source", "runs"), [("memory", 2), ("/run/shop", 2), ("data", 1), ("/srv/shop", 1)])
def test_a_reboot_repeats_a_job_whose_work_it_erases(shop: Composed, source: str, runs: int) -> None:
    assert not shop.up(prepared(source), "chown")
    machine = shop.stage.machine(next(row["machine"] for row in shop.status()["instances"] if "chown" in row["unit"]))
    machine.crash()
    machine.start()
    shop.world.run(20)
    assert shop.started.count("chown") == runs


def test_a_job_prepares_the_empty_volume_that_replaces_a_lost_one(shop: Composed) -> None:
    assert not shop.up(prepared("data"), "chown")
    shop.cut_power("web")
    shop.world.run(20)
    shop.fleet.do("volume.forget", volume="shop.data")
    shop.world.run(20)
    assert shop.started == ["chown"]
    shop.complete("shop-chown.service")
    shop.stage.wait(lambda: shop.started == ["chown", "web"])


def test_a_job_is_not_repeated_when_its_volume_returns_or_moves(shop: Composed) -> None:
    assert not shop.up(prepared("data"), "chown")
    home = shop.stage.where("shop-web")
    machine = shop.cut_power("web")
    shop.world.run(20)
    machine.start()
    shop.stage.wait(lambda: shop.started == ["web"])
    shop.fleet.data[home]["shop.data"] = b"rows"
    shop.fleet.do("volume.start-move", volume="shop.data", machine="m2" if home == "m1" else "m1")
    shop.stage.wait(lambda: shop.started == ["web", "web"])
    assert shop.stage.where("shop-web") != home


def test_a_failed_job_keeps_the_new_version_from_starting(shop: Composed) -> None:
    shop.up(SHOP, "migrate")
    changed = SHOP | {name: SHOP[name] | {"image": "app:2"} for name in ("migrate", "web")}
    assert "shop-migrate.service" in shop.up(changed, fails="migrate")
    assert shop.started == ["migrate"] and shop.running() == {"db": "1", "web": "1"}
    assert shop.after("restart", "web") == ["web"]


def test_every_instance_of_a_job_must_complete(shop: Composed) -> None:
    assert not shop.up(SHOP | {"migrate": {"deploy": {"replicas": 2}}}, "migrate@1", "migrate@2")
    assert shop.started[-2:] == ["migrate@2 ends", "web"]
    assert shop.after("restart", "migrate@2", "web") == ["migrate@2"]
    shop.stage.end("shop-migrate@2")
    shop.stage.wait(lambda: "StartRequires=shop-migrate@2.service, which is failed" in shop.stage.why("shop-web"))


def test_scaling_a_service_leaves_its_dependents_alone(shop: Composed) -> None:
    shop.up(proxied(2))
    assert not shop.up(proxied(3))
    assert shop.started == ["api@3", "api@3 healthy"]
    assert shop.after("restart", "api@1") == ["api@1", "api@1 healthy"]
    shop.after("stop", "api@3")
    assert set(shop.running()) == {"api@1", "api@2", "proxy"}
    assert not shop.up(proxied(1)) and shop.started == []
    shop.after("stop", "api@1", "proxy")
    assert shop.after("start", "proxy") == ["api@1", "api@1 healthy", "proxy"]


def test_a_lost_proxy_starts_beside_the_healthy_replicas(shop: Composed) -> None:
    assert not shop.up(proxied(3, deploy={"replicas": 3, "placement": {"max_replicas_per_node": 1}}))
    shop.cut_power("proxy")
    shop.stage.wait(lambda: "proxy" in shop.running())
    assert len(shop.running()) == 3


@pytest.mark.parametrize("condition", ["service_started", "service_healthy"])
def test_only_a_required_service_is_awaited_on_a_lost_machine(shop: Composed, condition: str) -> None:
    assert not shop.up(proxied(1, {"condition": condition}, volumes=[volume("data")]))
    machine = shop.cut_power("api@1")
    shop.world.run(20)
    assert shop.after("restart", "proxy") == ["proxy"] * (condition == "service_started")
    machine.start()
    shop.stage.until("shop-api@1", "shop-proxy")


def test_restart_true_follows_restarts_and_updates_but_no_stop_crash_or_scaling(shop: Composed) -> None:
    follows, in_order = HEALTHY | {"restart": True}, ["api@1", "api@1 healthy", "proxy"]
    shop.up(proxied(1, follows))
    assert shop.after("restart", "api@1") == in_order
    assert not shop.up(proxied(1, follows, image="app:2")) and shop.started == in_order
    assert not shop.up(proxied(2, follows, image="app:2"))
    shop.stage.end("shop-api@1")
    shop.world.run(5)
    assert "proxy" not in shop.started
    shop.after("stop", "api@1", "api@2")
    assert list(shop.running()) == ["proxy"]


def test_requires_still_stops_dependents_and_the_doctor_names_them(shop: Composed) -> None:
    shop.deploy(replicas=2)
    assert shop.stopped() == {}
    shop.after("stop", "db")
    shop.after("start", "db")
    one, two = "shop-web@1.service", "shop-web@2.service"
    assert shop.stopped() == {f"{one}, {two} are stopped": f"argosy unit start {one} {two}"}
    shop.after("start", "web@1", "web@2")
    shop.after("destroy", "web@2")
    assert shop.stopped() == {}
    shop.after("destroy", "web@1")
    assert list(shop.stopped().values()) == ["argosy app deploy PATH --name shop"]


def test_a_cycle_through_a_template_is_refused(shop: Composed) -> None:
    texts = {"a@": service(more="StartAfter=shop-b.service\n"), "b": service(more="StartRequires=shop-a@.service\n")}
    assert "would wait for each other" in shop.refusal("app.deploy", **arguments(texts))


def test_unit_apply_waits_for_the_instances_of_a_job(shop: Composed) -> None:
    def apply(version: str) -> None:
        job = (
            f"[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/migrate {version}\n[X-Argosy]\nReplicas=2\n"
        )
        web = f"[Service]\nExecStart=/bin/serve {version}\n[X-Argosy]\nStartRequires=shop-migrate@.service\n"
        shop.fleet.do("unit.apply", files=arguments({"migrate@": job, "web": web})["files"])
        shop.stage.wait(lambda: f"web {version}" in shop.started, 60)

    for version in "12":
        apply(version)
        assert {f"migrate@1 {version}", f"migrate@2 {version}"} == set(shop.started[-3:-1])


def test_a_cluster_with_older_machines_gets_the_keys_of_systemd() -> None:
    text = project(proxied(2), is_upgraded=False).files["proxy.container"]
    assert "\nRequires=api@1.service api@2.service\n" in text and "StartRequires" not in text


@pytest.mark.parametrize(("restart", "waits"), [("always", False), ("on-failure:3", True), ("no", True)])
def test_a_service_that_restarts_by_itself_fails_over_without_waiting(
    shop: Composed, restart: str, waits: bool
) -> None:
    assert not shop.up({"db": CHECKED, "web": {"restart": restart, "depends_on": {"db": HEALTHY}}})
    assert shop.started == ["db", "db healthy", "web"]
    shop.check_s = 15.0
    shop.after("restart", "db")
    shop.cut_power("web")
    shop.stage.wait(lambda: "web" in shop.started)
    assert ("db healthy" in shop.started) == waits
