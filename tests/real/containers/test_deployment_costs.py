"""Counts the round trips and the programs of deployments, to a host of this version and of the previous one."""

from __future__ import annotations

import json
import subprocess
import threading
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from actors.operator.command import Command
from argosy.cli.main import cli
from transport.client import Client

from ...previous import install_previous
from ..cluster import running
from ..engine import IMAGE, missing
from ..registry import Registry
from .test_compose_keys import SERVICE, Workstation, containerd_engine

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing()), pytest.mark.timeout(900)]
#: The round trips of TCP, of TLS and of the greeting.
_CONNECTING = 3


@pytest.fixture(scope="module", params=["current", "previous"])
def workstation(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Workstation]:
    with pytest.MonkeyPatch.context() as patch, containerd_engine() as engine:
        engine.make_image()
        if request.param == "previous":
            patch.setenv("PYTHONPATH", str(install_previous(tmp_path_factory.mktemp("previous"))))
        with running(tmp_path_factory.mktemp("cluster"), 1, engine=engine.url) as cluster:
            yield Workstation(cluster, engine, tmp_path_factory.mktemp("workstation"))


@dataclass
class Costs:
    output: str = ""
    #: The first verb of each transmission.
    sent: list[str] = field(default_factory=list)
    programs: list[str] = field(default_factory=list)


def costs_of(workstation: Workstation, *words: str) -> Costs:
    costs = Costs()
    send = Client._send
    start = subprocess.Popen.__init__

    def counting_send(client: Client, message: Command, *more: Any) -> int:
        connections.callback(client.close)
        if (
            message.verb != "authority" or client.server.tells_version
        ):  # A host of 0.11.0 is asked for its version, which its greeting lacks.
            costs.sent.append(message.verb)
        return send(client, message, *more)

    def counting_start(process: subprocess.Popen[bytes], command: list[str], *more: Any, **options: Any) -> None:
        if command[0] != "/bin/sh":  # It only guards a run of Compose.
            costs.programs.append(" ".join((Path(command[0]).name, *command[1:])).split(" -")[0])
        start(process, command, *more, **options)

    with ExitStack() as connections, pytest.MonkeyPatch.context() as patch:
        patch.setattr(Client, "_send", counting_send)
        patch.setattr("transport.client.FRESH_S", 600)
        patch.setattr(subprocess.Popen, "__init__", counting_start)
        result = CliRunner().invoke(cli, ["--timeout=600", *words], env=workstation.variables, catch_exceptions=False)
    costs.output = result.output
    assert result.exit_code == 0, result.output
    return costs


def built_service(step: str) -> dict[str, Any]:
    service = {key: value for key, value in SERVICE.items() if key not in ("image", "pull_policy")}
    return service | {"build": {"dockerfile_inline": f"FROM {IMAGE}\n{step}\n"}}


@pytest.fixture
def registry() -> Iterator[Registry]:
    with Registry() as made:
        threading.Thread(target=made.serve_forever, daemon=True).start()
        yield made
        made.shutdown()


def test_a_deployment_without_changes(workstation: Workstation, registry: Registry, tmp_path: Path) -> None:
    services = {"web": built_service("LABEL site=shop")}
    for name in ("db", "cache"):
        registry.publish(f"{name}:1", [registry.busybox], {"Env": ["PATH=/bin", f"NAME={name}"]})
        keys = {"image": f"{registry.host}/{name}:1", "pull_policy": "missing", "command": ["sleep", "1d"]}
        services[name] = SERVICE | keys | {"volumes": [f"{name}:/data"], "stop_signal": "SIGKILL"}
    project = {"name": "shop", "services": services, "volumes": {"db": {}, "cache": {}}}
    (tmp_path / "compose.yaml").write_text(json.dumps(project))
    assert "release 1 of shop is live" in costs_of(workstation, "app", "deploy", str(tmp_path)).output

    costs = costs_of(workstation, "app", "deploy", str(tmp_path))
    assert "nothing to change" in costs.output
    assert _CONNECTING + len(costs.sent) <= 8, costs.sent
    of_docker = ["docker version", "docker build", "docker image inspect", "docker image rm"]
    assert costs.programs == ["docker-compose config"] * 2 + of_docker

    services["web"] = built_service("LABEL site=other")
    (tmp_path / "compose.yaml").write_text(json.dumps(project))
    assert "release 2 of shop is live" in costs_of(workstation, "app", "deploy", str(tmp_path)).output
    workstation.argosy("app", "remove", "shop")


def test_each_further_image_needs_three_programs(workstation: Workstation, tmp_path: Path) -> None:
    services = {name: built_service(f"WORKDIR /{name}") for name in "abcd"}
    (tmp_path / "compose.yaml").write_text(json.dumps({"name": "many", "services": services}))
    costs = costs_of(workstation, "app", "deploy", str(tmp_path))
    assert costs.output.count("pushed as") == 4
    once = ["docker-compose config", "docker-compose config", "docker version", "docker build", "docker image rm"]
    assert sorted(costs.programs) == sorted(
        once + ["docker build", "docker image inspect", "docker system dial-stdio"] * 4
    )
    assert not {"argosy-build", "outgoing"} & {*workstation.run("docker", "images").replace("/", " ").split()}
    workstation.argosy("app", "remove", "many")
