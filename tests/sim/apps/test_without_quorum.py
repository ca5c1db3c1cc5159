"""A crashed service restarts without a quorum, with the secrets of its last run."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from argosy_core.rules.container.arguments import ContainerRun
from kernel.sim import Faults, World

from ..ports.processes import SimHandle
from ..stage import Stage

SECRET = "Secret=password,type=env,target=PASSWORD\n"
CONTAINER = f"[Container]\nImage=r.example/db:1\nNetwork=none\n{SECRET}"
PROCESS = f"[Service]\nExecStart=/bin/serve\n[X-Argosy]\n{SECRET}"


@pytest.fixture
def stage() -> Iterator[Stage]:
    with World(1, Faults()) as world:
        yield Stage(world, 1, 3, lambda fleet: setattr(fleet, "has_engines", True), agents=1)


@pytest.fixture
def passwords(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The password that each run was given."""
    given: list[str] = []
    run = SimHandle.run

    def record(handle: SimHandle, step: str, command) -> None:
        is_container = isinstance(command, ContainerRun)
        variables = dict(line.split("=", 1) for line in command.create["Env"]) if is_container else command.environment
        given.append(variables["PASSWORD"])
        run(handle, step, command)

    monkeypatch.setattr(SimHandle, "run", record)
    return given


def start(stage: Stage, text: str, machine: str = "m1") -> None:
    stage.fleet.do("secret.set", name="password", value=b"first")
    stage.world.run(3)
    identity = next(row["id"] for row in stage.fleet.do("machine.list") if row["name"] == machine)
    text += f"[Service]\nRestart=always\n[X-Fleet]\nMachineID={identity}\n"
    stage.fleet.do("unit.submit", files=[{"name": "db.service", "content": text}])
    stage.do("unit.start", "db")
    stage.until("db")


def lose_quorum(stage: Stage, seconds: float = 10) -> None:
    stage.machine("m2").crash()
    stage.machine("m3").crash()
    stage.world.run(seconds)


def crash(stage: Stage) -> None:
    stage.end("db")
    stage.world.run(6)


@pytest.mark.parametrize(
    ("text", "machine", "after_s"),
    [(CONTAINER, "m1", 10), (CONTAINER, "a1", 0), (PROCESS, "m1", 0)],
    ids=["voter", "agent", "process"],
)
def test_a_restart_takes_the_last_secrets_only_without_a_quorum(stage, passwords, text, machine, after_s) -> None:
    start(stage, text, machine)
    stage.fleet.do("secret.set", name="password", value=b"second")
    crash(stage)
    stage.fleet.do("secret.set", name="password", value=b"third")
    lose_quorum(stage, after_s)
    crash(stage)
    crash(stage)
    assert passwords == ["first", "second", "second", "second"]


def test_a_restarted_host_is_ready_for_the_loss_of_the_quorum(stage, passwords) -> None:
    start(stage, CONTAINER)
    stage.fleet.stop_host(stage.machine("m1"))
    stage.machine("m1").start()
    stage.world.run(10)
    assert passwords == ["first"]
    lose_quorum(stage)
    crash(stage)
    assert passwords == ["first", "first"]


def test_an_exclusive_unit_still_needs_the_lease(stage, passwords) -> None:
    start(stage, f"{CONTAINER}[X-Argosy]\nOnPartition=stop\n")
    lose_quorum(stage, 0)
    crash(stage)
    stage.world.run(30)
    assert passwords == ["first"]
