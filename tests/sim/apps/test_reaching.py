"""Stored routes, ports that collide with the ingress, and the verdict on survival, through the command line."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from argosy_core.rules.images.port import LocalImage
from argosy_core.rules.ingress.records import ROUTES, SERVING
from argosy_core.rules.records import name_in
from argosy_core.rules.troubles import advice
from kernel.sim import Faults, World

from ... import docker_compose
from ...manual import ROOT, commands
from ..files.site import stored
from ..fleet import Fleet
from ..images.yard import Yard
from ..ingress.edge import SimProxy, add_proxies
from ..ports.network import SimBridge
from ..shell import _connected

IMAGE = "r.example/app@sha256:" + "a" * 64


class Cluster:
    """Three voters with engines and proxies, and the project ``shop``."""

    def __init__(self, yard: Yard) -> None:
        self.yard, self.folder = yard, yard.folder / "shop"
        self.folder.mkdir()

    def restart(self, **about: dict) -> None:
        """Start the machines again, with these properties."""
        for name, machine in self.yard.machines.items():
            self.yard.fleet._about[name].update(about.get(name, {}))
            machine.crash(power=True)
            machine.start()
        self.yard.world.run(15)

    def enable_ingress(self, *options: str, machines: int = 3) -> None:
        self.yard.ok("ingress", "enable", *options)
        self.yard.wait(lambda: len(stored(self.yard, SERVING)) == machines)

    def write(self, **services: dict) -> None:
        document = {"services": {name: {"image": IMAGE} | keys for name, keys in services.items()}}
        (self.folder / "compose.yaml").write_text(json.dumps(document))

    def run(self, status: int, verb: str, *options: str) -> str:
        result = self.yard.run("app", verb, self.folder if verb in ("plan", "deploy") else "shop", *options)
        assert result.exit_code == status, result.output
        return result.output

    def published(self) -> list[str]:
        self.yard.world.run(2)
        return sorted(name_in(ROUTES, key) for key in stored(self.yard, ROUTES))

    def survival(self) -> dict:
        return self.yard.ask("app.status", {"name": "shop"})["survival"]

    def obstacles(self) -> list[tuple[str, bool, str]]:
        return [(found["kind"], found["is_certain"], found["fix"]) for found in self.survival()["obstacles"]]

    def machines(self) -> set[str]:
        return {row["machine"] for row in self.yard.ask("app.status", {"name": "shop"})["instances"]}


def add_bridges(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    """Let containers join the private network, from each machine's next start on."""
    bridges, ports_of = {machine.name: SimBridge() for machine in fleet.machines}, fleet._ports

    def with_bridge(machine):
        ports, *rest = ports_of(machine)
        return replace(ports, bridge=bridges[machine.name]), *rest

    fleet.add_networks()
    monkeypatch.setattr(fleet, "_ports", with_bridge)


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    monkeypatch.setenv("ARGOSY_COMPOSE", str(docker_compose.program()))
    monkeypatch.setattr(SimProxy, "open_ports", lambda _: [80, 443])
    with World(1, Faults()) as world, _connected(Yard(world, tmp_path)) as yard:
        add_proxies(yard.fleet, monkeypatch)
        add_bridges(yard.fleet, monkeypatch)
        cluster = Cluster(yard)
        cluster.restart()
        yard.ok("network", "enable")
        yield cluster


def test_a_stored_route_is_kept_rolled_back_listed_and_removed(shop):
    shop.write(web={"ports": ["8080:80"]})
    assert "run 'argosy ingress enable' first" in shop.run(1, "deploy", "--route", "web=shop.test")
    shop.enable_ingress()
    shop.run(0, "deploy")
    assert "8080:80 is no longer published" in shop.run(0, "deploy", "--route", "web=shop.test,hsts")
    assert "nothing to change" in shop.run(0, "deploy")
    (listed,) = json.loads(shop.run(0, "routes", "--json"))
    assert (listed["route"], listed["service"], listed["port"], listed["is_stored"]) == ("shop.test", "web", "80", True)
    assert "shop has no stored route 'shpo.test'; it has shop.test" in shop.run(2, "deploy", "--no-route", "shpo.test")
    assert "web: ports 8080:80 added; route shop.test removed" in shop.run(0, "deploy", "--no-route", "shop.test")
    assert not shop.published()
    shop.run(0, "rollback")
    assert shop.published() == ["shop.test"] and "nothing to change" in shop.run(0, "plan")


def test_the_readmes_file_gets_its_route_without_an_edit(shop):
    readme = ROOT / "README.md"
    compose = readme.read_text().partition("```yaml\n")[2].partition("```")[0]
    assert "x-argosy" not in compose
    # Simulated engines neither build images nor resolve tags.
    compose = compose.replace("build: .", f"image: {IMAGE}").replace("postgres:17", IMAGE)
    (shop.folder / "compose.yaml").write_text(compose)
    (shop.folder / ".env").write_text("DB_PASSWORD=only-for-tests\n")
    shop.enable_ingress()
    (deploy,) = (command.text for command in commands(readme) if "app deploy" in command.text)
    output = shop.yard.ok(*shlex.split(deploy, comments=True)[1:], cwd=shop.folder)
    assert "https://shop.example.com/" in output and shop.published() == ["shop.example.com"]
    assert [kind for kind, _, _ in shop.obstacles()] == ["local-volume"]


def test_the_commands_of_the_guide_work_as_written(shop):
    shop.enable_ingress()
    shop.write(web={"ports": ["8080:80"]})
    page = ROOT / "docs/guides/domains.md"
    own = [command for command in commands(page) if command.tested_by == "tests/sim/apps/test_reaching.py"]
    output = "".join(shop.yard.ok(*shlex.split(command.text)[1:], cwd=shop.folder) for command in own)
    shown = page.read_text().partition("```console")[2].partition("```")[0].splitlines()
    assert [line for line in shown if line not in output and not line.startswith(("$", "..."))] == []


def test_an_operator_keeps_a_stored_route_and_neither_adds_nor_opens_one(shop):
    shop.enable_ingress()
    shop.write(web={"ports": ["8080:80"]})
    shop.run(0, "deploy", "--route", "web=shop.test,allow=10.0.0.0/8")
    shop.yard.act_as(role="operator", applications=["shop"])
    shop.write(web={"ports": ["8080:80"], "command": ["newer"]})
    assert "is live" in shop.run(0, "deploy")
    assert "only administrators can write" in shop.run(1, "deploy", "--route", "web=other.test")
    assert "an administrator deploys it" in shop.run(1, "deploy", "--no-route", "shop.test"), "it would publish 8080"
    assert shop.published() == ["shop.test"]


def test_a_clone_and_a_rehearsal_leave_the_route_with_the_original(shop):
    shop.enable_ingress()
    shop.write(web={"ports": ["8080:80"]})
    shop.run(0, "deploy", "--route", "web=shop.test")
    as_administrator = shop.yard.relay
    shop.yard.act_as(role="operator", applications=["shop"])
    assert "routes" in shop.run(0, "clone", "copy")
    assert "left out of the clone: routes" in shop.run(0, "deploy", "--clone", "copy")
    shop.yard.relay = as_administrator
    assert [row["service"] for row in shop.yard.ask("ingress.list", {})["routes"]] == ["web.shop"]
    shop.run(0, "deploy", "--rehearse", "--no-route", "shop.test", "--route", "web=new.test")
    assert shop.published() == ["new.test"]


def test_ports_that_the_ingress_has_everywhere_are_refused_before_anything_starts(shop):
    shop.enable_ingress()
    shop.write(proxy={"ports": ["80:80", "443:443"]})
    for verb, status in (("plan", 2), ("deploy", 1)):
        assert "'--route proxy=HOST' lets the ingress pass that name's TLS through" in shop.run(status, verb)
    assert shop.yard.units() == {"argosy-ingress"}
    assert "https://shop.test/" in shop.run(0, "deploy", "--route", "proxy=shop.test")
    assert shop.published() == ["shop.test", "tls:shop.test"]
    refusal = shop.run(
        2, "deploy", "--name", "other", "--route", "proxy=shop.test/api,port=80,tls=acme", "--omit", "proxy"
    )
    assert "would get the HTTPS requests for Route=shop.test/api" in refusal


def test_a_projects_traefik_is_refused_with_the_options_that_replace_it(shop):
    shop.enable_ingress()
    traefik = {"image": IMAGE.replace("app", "traefik"), "command": ["--entrypoints.websecure.address=:443"]}
    web = {"labels": {"traefik.http.routers.web.rule": "Host(`shop.test`)"}, "depends_on": ["proxy"]}
    shop.write(
        proxy=traefik | {"ports": ["443:443"], "volumes": ["/var/run/docker.sock:/var/run/docker.sock"]}, web=web
    )
    assert "'--adopt-routes --omit proxy'" in shop.run(1, "deploy")
    shop.run(0, "deploy", "--adopt-routes", "--omit", "proxy")
    assert "nothing to change" in shop.run(0, "deploy", "--adopt-routes")
    assert shop.published() == ["shop.test"] and shop.survival()["answer"] == "yes"


def test_a_label_that_cannot_be_translated_removes_a_live_route_only_on_request(shop):
    shop.enable_ingress()
    labels = {"traefik.http.routers.web.rule": "Host(`shop.test`)"}
    shop.write(web={"labels": labels})
    shop.run(0, "deploy", "--adopt-routes")
    guard = {"traefik.http.routers.web.middlewares": "m", "traefik.http.middlewares.m.digestauth.users": "a"}
    for service in ("web", "renamed"):
        shop.write(**{service: {"labels": labels | guard}})
        for options in (["--adopt-routes"], []):
            refusal = shop.run(2, "deploy", *options)
            assert "the middleware m is digestauth" in refusal and "'--no-route shop.test'" in refusal
    for more in ({"traefik.enable": "yes"}, {"traefik.http.routers.web.rule": r"HostRegexp(`^shop\.test$`)"}):
        shop.write(renamed={"labels": labels | more})
        assert "shop.test would go down" in shop.run(2, "deploy", "--adopt-routes")
    assert shop.published() == ["shop.test"]
    other = {"traefik.http.routers.web.rule": "Host(`other.test`)"}
    shop.write(web={"labels": other | guard}, front={"labels": labels})
    shop.run(1, "plan", "--adopt-routes")
    shop.write(web={"labels": labels | guard})
    shop.run(0, "deploy", "--adopt-routes", "--no-route", "shop.test")
    assert shop.published() == []


def test_the_plan_warns_of_an_address_that_the_clusters_range_hides(shop):
    shop.enable_ingress()
    variables = {"ERP": "http://10.130.0.5/8x", "PROXIES": "10.128.0.0/11", "OTHER": "10.1.0.5", "V": "1.10.130.0.7"}
    shop.write(web={"environment": variables, "extra_hosts": ["files:10.140.7.7"]})
    plan = shop.run(1, "plan")
    assert re.findall(r"names (\S+), which is in the cluster's own range", plan) == ["10.130.0.5", "10.140.7.7"]
    assert "'argosy network enable --container-range'" in plan
    shop.write(web={"env_file": "web.env"})
    (shop.folder / "web.env").write_text("ERP=10.130.0.6")
    assert "names 10.130.0.6, which is in the cluster's own range" in shop.run(1, "plan")


def test_the_doctor_suggests_fewer_ingresses_and_one_command_limits_or_moves_them(shop, monkeypatch):
    def is_suggested():
        return "ingress-everywhere" in [problem["id"] for problem in shop.yard.ask("doctor", {})["problems"]]

    def serving():
        return sorted(name_in(SERVING, key) for key in stored(shop.yard, SERVING))

    shop.enable_ingress()
    assert not is_suggested()
    monkeypatch.setattr(advice, "_INGRESSES_MANY", 3)
    assert is_suggested()
    refused = shop.yard.run("ingress", "enable", "--machine", "m1", "--machine", "m9")
    assert refused.exit_code == 1 and "no machine m9" in refused.output
    shop.enable_ingress("--machine", "m1", "--machine", "m2", machines=2)
    assert serving() == ["m1", "m2"] and not is_suggested()
    shop.enable_ingress("--machine", "m3", machines=1)
    assert serving() == ["m3"]


def test_a_service_with_those_ports_goes_to_a_machine_without_the_ingress(shop):
    for machine in ("m1", "m2"):
        shop.yard.ok("machine", "metadata", machine, "edge=yes")
    shop.enable_ingress("--machine-metadata", "edge=yes", machines=2)
    for name in ("a", "b"):  # so that it is not simply the emptiest machine
        unit = {"name": f"{name}.service", "content": "[Service]\nExecStart=/bin/serve\n[X-Fleet]\nMachineID=m3\n"}
        shop.yard.ask("unit.submit", {"files": [unit]})
        shop.yard.ok("unit", "start", name)
    shop.write(proxy={"ports": ["80:80"]})
    shop.run(0, "deploy")
    assert shop.machines() == {"m3"}
    assert "port 80 is used by the ingress" in shop.survival()["reasons"][0]


def test_a_forwarded_port_and_a_published_one_never_compete(shop):
    shop.enable_ingress()
    shop.write(web={"ports": ["8080:80"]})
    shop.run(0, "deploy", "--name", "first")
    assert "first-web.service uses port 8080" in shop.run(1, "deploy", "--name", "shop", "--route", "web=tcp:8080")
    shop.run(0, "deploy", "--name", "first", "--route", "web=tcp:8080")
    assert "the route tcp:8080 uses it" in shop.run(1, "deploy", "--name", "shop")
    shop.run(0, "deploy", "--name", "first", "--no-route", "tcp:8080", "--no-block")
    shop.yard.wait(lambda: not stored(shop.yard, ROUTES))
    assert not shop.yard.ask("app.releases", {"name": "first"})[-1]["ended"], "the new container needs the port first"


def test_the_verdict_names_each_obstacle_with_a_command_that_removes_it(shop):
    shop.enable_ingress()
    shop.write(
        web={"ports": ["8080:80"]},
        tower={"volumes": ["/var/run/docker.sock:/var/run/docker.sock:ro", "/etc/localtime:/etc/localtime:ro"]},
    )
    planned = json.loads(shop.run(1, "plan", "--json"))["survival"]
    shop.run(0, "deploy")
    assert planned["answer"] == shop.survival()["answer"] == "no"
    assert shop.obstacles() == [(found["kind"], True, found["fix"]) for found in planned["obstacles"]]
    fixes = {kind: fix.removeprefix("argosy app deploy . ") for kind, _, fix in shop.obstacles()}
    assert fixes == {"engine-socket": "--name shop --omit tower", "published-port": "--name shop --route web=tcp:8080"}
    assert "port 8080 of web changes its address in a failover" in shop.run(0, "status")
    shop.run(0, "deploy", *" ".join(fixes.values()).split())
    assert (shop.survival()["answer"], shop.obstacles()) == ("yes", [])


def test_a_database_on_the_loopback_address_survives_the_loss_of_its_machine(shop):
    shop.write(db={"ports": ["5432:5432"]})
    assert "published only on 127.0.0.1" in shop.run(0, "deploy")
    assert (shop.survival()["answer"], shop.obstacles()) == ("yes", [])
    (lost,) = shop.machines()
    shop.yard.machines[lost].crash(power=True)
    shop.yard.world.run(60)
    (instance,) = shop.yard.ask("app.status", {"name": "shop"})["instances"]
    assert instance["machine"] != lost and instance["active"] == "active"


def test_an_image_that_only_an_expired_login_could_pull_is_an_obstacle(shop):
    def log_in() -> None:
        options = ("r.example", "--username", "ann", "--password-stdin", "--no-check")
        assert shop.yard.run("registry", "login", *options, stdin=b"token").exit_code == 0

    log_in()
    engines = shop.yard.engines
    engines["m1"].images[IMAGE] = LocalImage(IMAGE.partition("@")[2])
    shop.write(web={})
    shop.run(0, "deploy")
    assert shop.obstacles() == [("image", True, "argosy registry login r.example --username USER")]
    assert "m2, m3 cannot pull r.example/app" in shop.survival()["reasons"][0]
    for engine in engines.values():
        engine.registry[IMAGE] = IMAGE.partition("@")[2]
        engine.asked.clear()
    log_in()
    assert [shop.survival()["answer"] for _ in range(3)] == ["yes"] * 3
    assert sum(len(engine.asked) for engine in engines.values()) == 1, "registries limit requests"


@pytest.mark.parametrize(("lacks_emulator", "machines"), [(True, {"m3"}), (False, {"m1", "m2", "m3"})])
def test_machines_that_are_known_not_to_run_the_platform_are_left_out(shop, lacks_emulator, machines):
    arm = {"architecture": "arm64", "lacks_emulator": lambda: lacks_emulator}
    shop.restart(m1=arm, m2=arm)
    for engine in shop.yard.engines.values():
        engine.registry[IMAGE], engine.available_for[IMAGE] = IMAGE.partition("@")[2], ("linux/amd64",)
    shop.write(web={"deploy": {"replicas": 3}})
    shop.run(0, "deploy")
    assert shop.machines() == machines
    assert [kind for kind, _, _ in shop.obstacles()] == (["platform"] if lacks_emulator else [])


def test_what_runs_stays_when_its_machine_turns_out_to_lack_an_emulator(shop):
    facts = {"lacks_emulator": False}
    arm = {"architecture": "arm64", "lacks_emulator": lambda: facts["lacks_emulator"]}
    shop.restart(m1=arm, m2=arm)
    shop.write(web={"platform": "linux/amd64", "deploy": {"replicas": 3}})
    shop.run(0, "deploy")
    facts["lacks_emulator"] = True
    shop.yard.wait(lambda: shop.survival()["answer"] == "no")
    shop.yard.world.run(10)
    assert shop.machines() == {"m1", "m2", "m3"}
    shop.write(web={"platform": "linux/riscv64", "deploy": {"placement": {"constraints": ["node.hostname == m1"]}}})
    assert "the image is only for linux/riscv64, and the machine is arm64" in shop.run(1, "deploy")


def test_a_remembered_route_waits_for_an_administrator_and_its_port_stays_closed(shop):
    shop.write(web={"ports": ["8080:80"]}, extra={})
    shop.enable_ingress()
    shop.run(0, "deploy", "--route", "web=shop.test,allow=192.0.2.0/24", "--omit", "extra", "--heal", "web")
    shop.yard.act_as(role="operator", applications=["shop"])
    for _ in range(2):
        shop.run(0, "remove")
        assert "only an administrator's deployment can add a route" in shop.run(0, "deploy")
        assert "nothing to change" in shop.run(0, "deploy")
        assert not shop.published() and "PublishPort" not in shop.yard.ok("unit", "cat", "shop-web")
        assert "shop-extra" not in shop.yard.units()
    shop.yard.relay = shop.yard.ask
    shop.run(0, "deploy")
    assert shop.published() == ["shop.test"] and "PublishPort" not in shop.yard.ok("unit", "cat", "shop-web")
