"""``machine retire`` empties and removes a working machine, or refuses before it changes anything."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from actors.replica.messages import TransferLeadership
from kernel.sim import Faults, World

from ..retiring import operating, retire, voters
from ..shell import Shell
from ..stage import Stage

DATA = "/var/lib/db"


@contextmanager
def cluster(size: int = 3, agents: int = 0) -> Iterator[tuple[Stage, Shell]]:
    with World(1, Faults()) as world:
        stage = Stage(world, 1, size, agents=agents)
        stage.wait(lambda: [row["state"] for row in stage.fleet.do("machine.list")] == ["ready"] * (size + agents))
        with operating(stage.fleet) as shell:
            yield stage, shell


def start_on(stage: Stage, machine: str, **files: str) -> None:
    """Start units on one machine, without tying them to it."""
    others = [other.name for other in stage.fleet.machines if other.name != machine]
    for other in others:
        stage.fleet.do("machine.drain", machine=other, no_block=True)
    stage.put(**files)
    stage.do("unit.start", *files)
    stage.wait(lambda: all(stage.where(unit) == machine for unit in files))
    for other in others:
        stage.fleet.do("machine.undrain", machine=other)


def start_database(stage: Stage, machine: str) -> None:
    start_on(stage, machine, db="StateDirectory=db", web="")
    stage.fleet.data[machine][DATA] = b"rows"


def lead(stage: Stage, name: str) -> None:
    stage.fleet.leader().host.raft.tell(TransferLeadership(name))
    stage.wait(lambda: stage.fleet.leader() is stage.machine(name))


def test_three_machines_become_one_with_their_data_and_secrets() -> None:
    with cluster() as (stage, shell):
        start_database(stage, "m2")
        assert shell.run("secret", "set", "password", stdin=b"sesame").exit_code == 0
        plan = shell.ok("machine", "retire", "m2", "--to", "m3", "--dry-run")
        assert f"move {DATA} to m3; stopped during the copy: db.service" in plan
        assert "restart on other machines: web.service" in plan and "In context files" in plan
        assert stage.state("m2") == "ready"

        retire(shell, "m2", "--to", "m3")
        assert stage.where("db") == "m3"
        lead(stage, "m3")
        retire(shell, "m3")

        assert voters(shell) == ["m1"] and stage.homes() == {"db": "m1", "web": "m1"}
        assert stage.fleet.data["m1"][DATA] == b"rows"
        assert stage.fleet.do("secret.rotate")["unreadable"] == []
        assert "retired" in shell.ok("machine", "retire", "m3")
        last = shell.run("machine", "retire", "m1")
        assert last.exit_code == 1 and "m1 is the only machine that can vote" in last.stdout
