"""One voter and one agent, with the command line in front of them."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from actors.operator.command import Command
from argosy.control.access import FromToken
from argosy_core.rules.files.records import GRACE_S
from argosy_core.store.store import prefix_end

from ..fleet import FleetMachine
from ..shell import Shell, open_shell

ON_AGENT = "[X-Fleet]\nMachineID=a1\n"


@contextmanager
def open_site(agents: int = 1, size: int = 1) -> Iterator[Shell]:
    """The collector searches every few seconds."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("actors.leader.deployment.file_collector.FileCollector.gather_s", 2.0)
        patch.setattr("argosy.cli.files.imports.POLL_S", 0)
        patch.setattr("argosy.cli.output.volume_progress.POLL_S", 0)
        with open_shell(size, agents) as shell:
            ready = ["ready"] * (size + agents)
            until(shell, lambda: [row["state"] for row in shell.ask("machine.list", {})] == ready)
            yield shell


def give_engine(shell: Shell, agent: FleetMachine) -> None:
    shell.fleet.has_engines = True
    agent.crash(power=True)
    agent.start()
    shell.world.run(10.0)


def until(shell: Shell, condition: Callable[[], object], seconds: float = 30.0) -> None:
    end = shell.world.now + seconds
    while not condition():
        assert shell.world.now < end, shell.fleet.report("not so")
        shell.world.run(0.25)


def stored(shell: Shell, prefix: bytes) -> dict[bytes, bytes]:
    store = shell.fleet.machines[0].host.raft.view.store
    return {key: item.value for key, item in store.range(prefix, prefix_end(prefix))}


def let_offers_expire(shell: Shell) -> None:
    """Set the clocks ahead, and let the collector search."""
    for machine in shell.fleet.machines:
        machine.offset += GRACE_S + 1
    shell.world.run(5.0)


def act_as(shell: Shell, **grant: Any) -> None:
    """From now on the command line has the token of a new access."""
    token = shell.ask("access.grant", {"name": "someone", **grant})["token"]
    shell.relay = lambda verb, args: shell.send(FromToken(token, "10.0.0.8", Command(verb, args)))
