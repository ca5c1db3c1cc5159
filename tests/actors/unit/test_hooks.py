"""The hooks in a unit manager, on a simulated machine."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast

import pytest

from actors.ports import Ports
from actors.unit.messages import Assign, Here, LeaseState, MayStart, Placement, ReadSecrets, Report, Started
from actors.unit_manager import UnitManager
from argosy_core.rules import unit_identity
from argosy_core.rules.records import StateRecord
from kernel.actor import Actor, handles
from kernel.errors import CodedError
from kernel.sim import SimDispatcher, SimMachine, World
from kernel.system import System

from ...sim.ports import processes as sim
from ...sim.ports.ledger import ProcessLedger

PROCESS = """
[Service]
ExecStartPre=/bin/true
ExecStart=/bin/app
RuntimeDirectory=app
[X-Argosy]
Port=http
Secret=password,type=env,target=PASSWORD
"""
CONTAINER = "[Container]\nImage=example.test/app\nSecret=password,type=env,target=PASSWORD\n"


class Owner(Actor):
    """Stands in for the machine actor."""

    def __init__(self, host: Host) -> None:
        super().__init__()
        self.host = host

    @handles(Started)
    def _on_started(self, _: Started) -> None:
        self.host.manager.offer(LeaseState(True))
        self.host.manager.offer(Assign(self.host.placement))

    @handles(MayStart)
    def _on_may_start(self, _: MayStart) -> bool:
        return True

    @handles(ReadSecrets)
    def _on_read_secrets(self, _: ReadSecrets) -> dict[str, bytes]:
        if self.host.secrets is None:
            raise CodedError("no_quorum", "no quorum")
        self.host.calls.append("read")
        return self.host.secrets

    @handles(Report)
    def _on_report(self, message: Report) -> None:
        self.host.state = message.state


class Host:
    """A machine with one unit.  ``calls`` records what reaches its ports; ``secrets`` is None without a quorum."""

    state: StateRecord

    def __init__(self, world: World) -> None:
        self.world = world
        self.calls: list[str] = []
        self.commands: list[Any] = []
        self.secrets: dict[str, bytes] | None = {"password": b"s3cret"}
        self.machine = SimMachine(world, "m1", self._boot)
        self._workloads = sim.Workloads(self.machine, ProcessLedger(world))

    def _boot(self, machine: SimMachine) -> Any:
        dispatcher = SimDispatcher(machine)
        system = System("m1", {"loop": dispatcher, "pool": dispatcher}, lambda error: pytest.fail(repr(error)))
        processes = sim.SimProcesses(machine, self._workloads)
        processes.set_lease(1000, 1000)
        containers = sim.SimContainers(machine, self._workloads)
        ports = Ports(machine, machine, machine.disk, cast(Any, None), processes, containers)
        owner = system.spawn(Owner, self, name="machine")
        here = Here("m1", "m1", "127.0.0.1", "boot", "http://127.0.0.1:4001")
        self.manager = system.spawn(UnitManager, "u.service", here, owner, ports, name="units/u.service")
        return SimpleNamespace(system=system)

    def start(self, content: str) -> None:
        self.placement = Placement("u.service", content, "hash", True, 1)
        self.machine.start()
        self.world.run(2)

    def restart_host_process(self) -> None:
        self.machine.crash(power=False)
        self.machine.start()
        self.world.run(2)

    def stop(self) -> None:
        self.placement = replace(self.placement, launched=False)
        self.manager.offer(Assign(self.placement))
        self.world.run(2)


@pytest.fixture
def host(monkeypatch: pytest.MonkeyPatch) -> Iterator[Host]:
    run = sim.SimHandle.run

    def record(handle: sim.SimHandle, step: str, command: Any) -> None:
        made.calls.append(step)
        made.commands.append(command)
        run(handle, step, command)

    monkeypatch.setattr(sim.SimHandle, "run", record)
    monkeypatch.setattr(sim.SimHandle, "tidy", lambda *_: made.calls.append("tidy"))
    monkeypatch.setattr(sim.SimCredentials, "write", lambda *_: made.calls.append("write"))
    monkeypatch.setattr(sim.SimCredentials, "drop", lambda *_: made.calls.append("drop"))
    with World(1) as world:
        made = Host(world)
        yield made


def test_a_process_gets_its_token_port_and_secret(host: Host) -> None:
    host.start(PROCESS)
    environment = host.commands[-1].environment
    assert unit_identity.token_hash(environment["ARGOSY_TOKEN"]) == host.state.token_hash
    assert environment["PORT"] == environment["PORT_HTTP"] == str(host.state.ports["http"])
    assert environment["PASSWORD"] == "s3cret"
    host.stop()
    assert host.calls == ["read", "write", "start-pre.0", "start.0", "drop", "tidy"]


def test_the_unit_file_overrides_a_port_variable_but_not_a_secret(host: Host) -> None:
    host.start(PROCESS + "[Service]\nEnvironment=PORT=80 PASSWORD=default\n")
    environment = host.commands[-1].environment
    assert (environment["PORT"], environment["PASSWORD"]) == ("80", "s3cret")


def test_a_container_gets_its_secret_from_the_engine(host: Host) -> None:
    host.start(CONTAINER)
    assert "PASSWORD=s3cret" in host.commands[-1].create["Env"]
    assert not any(entry.startswith("ARGOSY_TOKEN_FILE=") for entry in host.commands[-1].create["Env"])
    host.stop()
    assert host.calls == ["read", "start.0"]


@pytest.mark.parametrize(("content", "result"), [(PROCESS, "resources"), (CONTAINER, "exit-code")])
def test_a_missing_secret_fails_the_start(host: Host, content: str, result: str) -> None:
    host.secrets = {}
    host.start(content)
    assert (host.state.sub, host.state.result, host.commands) == ("failed", result, [])
    assert "password" in (host.state.problem or "")


def test_a_restarted_manager_keeps_port_and_token_and_cleans_up(host: Host) -> None:
    host.start(PROCESS)
    before = host.state
    host.calls.clear()
    host.restart_host_process()
    assert host.state is not before
    assert (host.state, host.calls) == (before, [])
    host.stop()
    assert host.calls == ["drop", "tidy"]


@pytest.mark.parametrize("content", [PROCESS, CONTAINER])
def test_a_start_waits_until_the_secrets_can_be_read(host: Host, content: str) -> None:
    secrets, host.secrets = host.secrets, None
    host.start(content)
    assert (host.state.active, host.state.problem) == ("activating", "its secrets cannot be read yet: no quorum")
    host.secrets = secrets
    host.world.run(2)
    assert (host.state.sub, host.state.problem) == ("running", None)


def test_a_unit_that_is_stopped_while_it_waits_gets_no_secrets(host: Host) -> None:
    secrets, host.secrets = host.secrets, None
    host.start(PROCESS)
    host.secrets = secrets
    host.stop()
    assert host.state.sub == "dead"
    assert "write" not in host.calls and not host.commands
