"""The keys of services: what each becomes, and what is refused."""

from __future__ import annotations

from typing import Any

import pytest

from argosy_core.rules.unitfile import syntax
from argosy_core.rules.unitfile.container import build_file
from argosy_core.rules.unitfile.container.words import Findings

from .projects import HOME, created, lines, notes, project, refusal, spec


def test_the_three_conditions_of_depends_on() -> None:
    health = {"test": ["CMD-SHELL", "true"], "interval": "1m", "timeout": "500ms", "retries": 5, "start_period": "10s"}
    conditions = {"cache": "service_started", "db": "service_healthy", "migrate": "service_completed_successfully"}
    found = project(
        {
            "web": {"depends_on": {name: {"condition": one} for name, one in conditions.items()}},
            "cache": {"healthcheck": health, "deploy": {"replicas": 2}},
            "db": {"healthcheck": health},
            "migrate": {"restart": "always"},
        }
    )
    assert spec(found).related == {"StartAfter": ["cache@.service"], "StartRequires": ["db.service", "migrate.service"]}
    assert (spec(found, "db").type, spec(found, "db").timeout_start_sec) == ("notify", 373)
    assert (spec(found, "migrate").type, spec(found, "migrate").restart) == ("oneshot", "on-failure")
    assert "it waits until cache is healthy" in notes(found)


def test_start_interval_reaches_the_engine_if_there_is_a_start_period() -> None:
    health = {"test": ["CMD", "true"], "start_interval": "1s"}
    found = project({"web": {"healthcheck": health | {"start_period": "1m"}}})
    assert created(found)["Healthcheck"]["StartInterval"] == 10**9 and "start_interval" not in notes(found)
    assert "start_interval has no effect without start_period" in notes(project({"web": {"healthcheck": health}}))


@pytest.mark.parametrize("restart", ["always", "no"])
def test_only_a_service_that_restarts_starts_before_the_other_is_healthy(restart: str) -> None:
    web = {"restart": restart, "depends_on": {"db": {"condition": "service_started"}}}
    found = project({"web": web, "db": {"healthcheck": {"test": ["CMD", "true"]}}})
    overtakes = spec(found).retries and spec(found, "db").serves_early
    assert overtakes == (restart == "always") == ("it waits until db is healthy" not in notes(found))


@pytest.mark.parametrize(
    ("service", "wanted"),
    [
        ({"restart": "unless-stopped"}, "Restart=always StartLimitIntervalSec=0"),
        ({"restart": "on-failure:3"}, "Restart=on-failure StartLimitBurst=4 StartLimitIntervalSec=infinity"),
        ({"deploy": {"restart_policy": {"delay": "5s"}}}, "Restart=always RestartSec=5s"),
        ({"deploy": {"mode": "global"}}, "Global=yes"),
        ({"deploy": {"resources": {"reservations": {"cpus": "0.25", "memory": "1048576"}}}}, "Cpu=0.25 Memory=1M"),
        ({"deploy": {"placement": {"constraints": ["node.labels.disk != hdd"]}}}, "MachineMetadata=disk!=hdd"),
        ({"stop_grace_period": "1m30s", "stop_signal": "SIGINT"}, "StopTimeout=90 StopSignal=SIGINT"),
        ({"healthcheck": {"disable": True}}, "HealthCmd=none"),
        ({"x-argosy": {"route": ["a.example.com", "b.example.com,port=81"]}}, "Route=b.example.com,port=81"),
        (
            {"networks": {"back": {"aliases": ["a"]}}, "container_name": "b"},
            "Network=back.network:alias=a NetworkAlias=b",
        ),
        ({"network_mode": "host"}, "Network=host"),
        ({"user": ":100"}, "User=0:100"),
        ({"platform": "linux/arm64"}, "Image=web.image"),
    ],
)
def test_keys_of_the_unit(service: dict[str, Any], wanted: str) -> None:
    assert {*wanted.split()} <= lines(project({"web": service}))


@pytest.mark.parametrize(
    ("service", "wanted"),
    [
        ({}, {"PidsLimit": -1}),
        ({"mem_limit": "10485760", "memswap_limit": "10485760"}, {"Memory": 10 << 20, "MemorySwap": 10 << 20}),
        ({"cpus": 1.5, "cpu_shares": 512}, {"NanoCpus": 1_500_000_000, "CpuShares": 512}),
        ({"ulimits": {"core": {}}}, {"Ulimits": [{"Name": "core", "Soft": 0, "Hard": 0}]}),
        ({"sysctls": {"net.ipv4.ping_group_range": "0 9"}}, {"Sysctls": {"net.ipv4.ping_group_range": "0 9"}}),
        ({"read_only": True, "tmpfs": ["/run"]}, {"ReadonlyRootfs": True, "Tmpfs": {"/run": "noexec"}}),
        ({"privileged": True, "pid": "host", "runtime": "x"}, {"Privileged": True, "PidMode": "host", "Runtime": "x"}),
        ({"extra_hosts": ["a=::1", "b=host-gateway"]}, {"ExtraHosts": ["a:::1", "b:host-gateway"]}),
        ({"security_opt": ["no-new-privileges:true"]}, {"SecurityOpt": ["no-new-privileges"]}),
    ],
)
def test_settings_of_the_engine(service: dict[str, Any], wanted: dict[str, Any]) -> None:
    assert wanted.items() <= created(project({"web": service}))["HostConfig"].items()


def test_ports() -> None:
    ports = [{"target": 5000 + n, "published": str(6000 + n), "protocol": "udp"} for n in range(2000)]
    ports += [{"target": 1}, {"target": 2, "host_ip": "::1"}, {"target": 8080, "published": "80"}]
    found = project({"web": {"ports": ports}})
    assert {line.removeprefix("PublishPort=") for line in lines(found) if line.startswith("PublishPort")} == {
        *("6000-7999:5000-6999/udp", "1", "[::1]::2", "80:8080")
    }
    assert "80 cannot be published on a machine that runs the ingress" in notes(found)
    assert "::1 is reachable only from the machine" in notes(found)


def test_many_ports_get_a_remedy() -> None:
    def service(count: int) -> dict[str, Any]:
        return {"web": {"ports": [{"target": port, "published": str(port)} for port in range(30_000, 30_000 + count)]}}

    assert "network_mode" not in notes(project(service(100)))
    assert "a process for each of these 3,001 ports; 'network_mode: host'" in notes(project(service(3001)))
    assert "at most 4,096 ports, not 10,001; use 'network_mode: host'" in refusal(service(10_001))


def test_services_keep_their_names_in_the_network() -> None:
    found = project({"My_DB": {}, "my-db": {"links": ["My_DB:sql"]}})
    assert {"NetworkAlias=My_DB", "NetworkAlias=sql"} <= lines(found, "my-db-2.container")


def test_a_single_container_is_reached_before_it_is_healthy_unless_it_has_a_route() -> None:
    found = project({"peer": {}, "many": {"scale": 2}, "web": {"x-argosy": {"route": "a.example.com,port=80"}}})
    assert [spec(found, name).reachable for name in ("peer", "many@1", "web")] == ["running", "healthy", "healthy"]


def test_an_update_that_starts_first_needs_no_template() -> None:
    found = project({"web": {"deploy": {"update_config": {"order": "start-first", "monitor": "2s"}}}})
    assert "Update=order start-first, monitor 2s" in lines(found, "web.container")


def test_an_image_is_built_once_for_all_services_that_name_it() -> None:
    build = {"context": f"{HOME}/app", "target": "prod", "args": {"A": "b $c%"}, "no_cache": True}
    found = project({"web": {"build": build}, "worker": {}}, {"app/Dockerfile": b""})
    assert "Image=web.build" in lines(found) & lines(found, "worker.container")
    assert found.files["web.build"] == (
        '[Build]\nSetWorkingDirectory=./app\nFile=Dockerfile\nTarget=prod\nBuildArg="A=b $c%%"\nPodmanArgs=--no-cache\n'
    )


def test_services_with_the_same_build_share_it() -> None:
    build = {"context": f"{HOME}/app"}
    services = {name: {"image": name, "build": build} for name in ("cron", "web")}
    services |= {"other": {"build": build | {"target": "b"}}, "worker": {"image": "web"}}
    found = project(services, {"app/Dockerfile": b""})
    assert {file for file in found.files if file.endswith(".build")} == {"cron.build", "other.build"}
    assert "Image=cron.build" in lines(found) & lines(found, "worker.container")


@pytest.mark.parametrize(
    ("policy", "files", "why"),
    [("", {}, "./Dockerfile is missing"), ("always", {"Dockerfile": b""}, "pull_policy is always")],
)
def test_an_image_that_compose_would_pull_is_not_built(policy: str, files: dict[str, bytes], why: str) -> None:
    found = project({"web": {"build": {"context": HOME}, "pull_policy": policy}}, files)
    assert created(found)["Image"] == "app:1"
    assert f"app:1 is pulled and not built, because {why}" in notes(found)


def test_a_password_reaches_the_build_without_being_in_its_file() -> None:
    found = project({"web": {"build": {"context": HOME, "args": {"NPM_TOKEN": "a $b%"}}}}, {"Dockerfile": b""})
    assert "a $b" not in "".join(found.files.values())
    build = build_file.read("web.build", syntax.read("", found.files["web.build"]).settings, Findings())
    assert build_file.with_secrets(build, found.secrets).options == ["--build-arg=NPM_TOKEN=a $b%"]
    with pytest.raises(ValueError, match="needs the file secrets/web-build-npm-token"):
        build_file.with_secrets(build, {})


def test_a_release_waits_for_as_long_as_the_health_check_allows() -> None:
    slow = {"test": ["CMD", "true"], "start_period": "10m"}
    services = {"slow": {"healthcheck": slow}, "quick": {"healthcheck": {"test": ["CMD", "true"]}}, "db": {}}
    found = project({**services, "web": {"depends_on": {"db": {"condition": "service_healthy"}}}})
    assert [spec(found, name).update.deadline for name in services] == [840, 300, 600]


def test_an_inline_dockerfile_reaches_the_build_unchanged() -> None:
    dockerfile = 'FROM a\nRUN echo "$A" 100%n \\\n  b\n'
    text = project({"web": {"build": {"context": HOME, "dockerfile_inline": dockerfile}}}).files["web.build"]
    assert build_file.read("web.build", syntax.read("", text).settings, Findings()).inline == dockerfile


@pytest.mark.parametrize(
    ("service", "wanted"),
    [
        ({"networks": {"a": {"ipv4_address": "10.0.0.2"}}}, "networks.a.ipv4_address: is not supported"),
        ({"network_mode": "service:db"}, "network_mode: service:db is not supported"),
        ({"pid": "service:db"}, "pid: service:db is not supported"),
        ({"pre_start": [{"command": ["a"]}]}, "pre_start: is not supported"),
        ({"teleport": True}, "teleport: is unknown to this version of Argosy"),
        ({"x-argosy": {"routes": "a"}}, "x-argosy.routes: is unknown to this version of Argosy (did you mean route?)"),
        ({"x-argosy": "a.example.com"}, "x-argosy: expected the key 'route"),
        ({"x-argosy": {"route": "https://a.example.com"}}, "x-argosy.route: 'https://a.example.com' is a URL"),
        ({"cap_add": ["NET_ADMN"]}, "cap_add: unknown capability 'NET_ADMN'"),
        ({"user": "a\n[Service]\nExecStartPre=b"}, "user: 'a\\n[Service]\\nExecStartPre=b' has a control character"),
        ({"restart": "sometimes"}, "restart: 'sometimes' is not one of"),
        ({"entrypoint": []}, "entrypoint: in Argosy, an empty entrypoint"),
        ({"network_mode": "bridge", "links": ["db"]}, "network_mode: links do not work with bridge; remove it"),
    ],
)
def test_what_cannot_work_is_refused_by_name(service: dict[str, Any], wanted: str) -> None:
    assert f"compose.yaml: services.web.{wanted}" in refusal({"web": service})


def test_keys_without_effect_get_a_note() -> None:
    found = project({"web": {"develop": {"watch": [{}]}, "x-other": 1}}, networks={"default": {"ipam": {}}})
    assert notes(found) == "note: web: develop: has no effect: it is for 'docker compose watch'"


@pytest.mark.parametrize(("address", "is_named"), [("", True), ("0.0.0.0", False), ("127.0.0.1", False)])
def test_a_published_database_is_named(address: str, is_named: bool) -> None:
    found = project({"web": {"ports": [{"target": 5432, "published": "15432", "host_ip": address}]}})
    assert ("5432 (PostgreSQL) is published only on 127.0.0.1" in notes(found)) == is_named
