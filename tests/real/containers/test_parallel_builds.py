"""A Compose project of ten built images, with the classic builder and with BuildKit."""

from __future__ import annotations

import json
import signal
import socket
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from argosy.drivers.machine import processes

from ...waiting import PATIENCE_S
from ..cluster import argosy_command, environment
from ..engine import IMAGE, missing
from ..registry import Registry
from .test_compose_keys import SERVICE, Workstation, workstation
from .test_deployment_costs import registry

__all__ = ["registry", "workstation"]
pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing()), pytest.mark.timeout(900)]


@pytest.fixture(params=["0", "1"], ids=["classic", "buildkit"])
def builder(request: pytest.FixtureRequest) -> dict[str, str]:
    return {"DOCKER_BUILDKIT": request.param, "COMPOSE_PARALLEL_LIMIT": "-1"}


@pytest.fixture
def gate() -> Iterator[socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(PATIENCE_S)
        yield server


def write_project(folder: Path, steps: list[str]) -> str:
    service = {key: value for key, value in SERVICE.items() if key not in ("image", "pull_policy")}
    builds = ({"dockerfile_inline": f"FROM {IMAGE}\n{step}\n", "network": "host"} for step in steps)
    services = {f"s{number}": service | {"build": build} for number, build in enumerate(builds)}
    (folder / "compose.yaml").write_text(json.dumps({"name": "many", "services": services}))
    return str(folder)


def start_waiting_builds(
    workstation: Workstation, builder: dict[str, str], gate: socket.socket, folder: Path, count: int
) -> subprocess.Popen[str]:
    """After a common step, each build connects to the gate, and then runs the commands that it is sent."""
    port = gate.getsockname()[1]
    steps = [f"WORKDIR /common\nRUN busybox nc 127.0.0.1 {port} -e sh # {number}" for number in range(count)]
    project = write_project(folder, steps)
    variables = environment(workstation.cluster.home, **workstation.variables | builder)
    command = [argosy_command(), "app", "plan", project]
    return subprocess.Popen(command, env=variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def test_ten_images_are_built_at_once(
    workstation: Workstation, builder: dict[str, str], gate: socket.socket, tmp_path: Path
) -> None:
    with start_waiting_builds(workstation, builder, gate, tmp_path, 10) as command:
        for build in [gate.accept()[0] for _ in range(10)]:
            build.close()
        output = command.communicate()[0]
    assert "release 1 of many: 10 to change" in output


@pytest.mark.parametrize("status", [2, 130], ids=["failure", "interruption"])
def test_no_build_outlives_its_command(
    workstation: Workstation, builder: dict[str, str], gate: socket.socket, tmp_path: Path, status: int
) -> None:
    with start_waiting_builds(workstation, builder, gate, tmp_path, 3) as command, ExitStack() as stack:
        builds = [stack.enter_context(gate.accept()[0]) for _ in range(3)]
        programs = {pid: processes.start_time(pid) for pid in processes.descendants(command.pid)}
        if status == 2:
            builds[0].sendall(b"exit 7\n")
        else:
            command.send_signal(signal.SIGINT)
        output = command.communicate()[0]
        assert command.returncode == status, output
        assert all(processes.has_ended(pid, start) for pid, start in programs.items())
        for build in builds:
            build.settimeout(PATIENCE_S)
            assert build.recv(1) == b"", "The engine ends the step."
    if status == 2:
        assert output.count("the build failed") == 1
        assert "code: 7" in output
    assert "argosy-build" not in workstation.run("docker", "images")


def test_an_image_that_another_deployment_pulls_during_a_build_stays(
    workstation: Workstation, registry: Registry, gate: socket.socket, tmp_path: Path
) -> None:
    def deploy_database(version: int) -> str:
        registry.publish("db:latest", [registry.busybox], {"Env": ["PATH=/bin", f"VERSION={version}"]})
        keys = {"image": f"{registry.host}/db:latest", "pull_policy": "missing", "command": ["sleep", "1d"]}
        project = workstation.write("pulled", keys | {"stop_signal": "SIGKILL"})
        workstation.argosy("app", "deploy", "--pull", project)
        return project

    project = json.loads(Path(deploy_database(1), "compose.yaml").read_text())
    write_project(tmp_path, [f"RUN busybox nc 127.0.0.1 {gate.getsockname()[1]} -e sh"])
    project["services"] |= json.loads((tmp_path / "compose.yaml").read_text())["services"]
    (tmp_path / "compose.yaml").write_text(json.dumps(project | {"name": "pulled"}))
    with ThreadPoolExecutor() as threads:
        slow = threads.submit(workstation.argosy, "app", "deploy", str(tmp_path))
        with gate.accept()[0]:
            deploy_database(2)
        slow.result()
    assert workstation.inside("pulled", "echo $VERSION").strip() == "2"
    workstation.argosy("app", "remove", "pulled")


def test_images_with_a_common_step_stay_the_same(
    workstation: Workstation, builder: dict[str, str], tmp_path: Path
) -> None:
    project = write_project(tmp_path, [f"RUN busybox cat /proc/uptime > /common\nLABEL own={one}" for one in "abc"])
    assert workstation.argosy("app", "deploy", project, **builder).count("pushed as") == 3
    assert "nothing to change" in workstation.argosy("app", "deploy", project, **builder)
    workstation.argosy("app", "remove", "many")
