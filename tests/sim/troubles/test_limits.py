"""What a cluster says when it comes close to a limit, and when it reaches one."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from actors.leader.scheduling import inventory
from actors.replica.messages import Propose
from argosy.control.troubles.doctor import limits
from argosy_core.rules.images.records import TAGS, TagRecord
from argosy_core.rules.records import SECRETS
from argosy_core.store import commands
from bench.fleets.hollow_apps import Application, deploy_arguments
from bench.fleets.hollow_ports import ReportingRunner
from kernel.errors import Failed
from kernel.sim import Faults, World

from ..apps.test_reaching import add_bridges
from ..images.yard import Yard
from ..ports.processes import SimContainers
from ..shell import _connected


@pytest.fixture
def yard(tmp_path: Path) -> Iterator[Yard]:
    with World(1, Faults()) as world, _connected(Yard(world, tmp_path)) as yard:
        yield yard


def store(yard: Yard, records: dict[bytes, bytes]) -> None:
    puts = [commands.put(key, value) for key, value in records.items()]
    for first in range(0, len(puts), 100):
        yard.fleet.machines[0].host.raft.ask(Propose(commands.txn([], puts[first : first + 100])), block=False)
    yard.world.run(0.5)


def warnings(yard: Yard) -> dict[str, dict]:
    problems = yard.ask("doctor", {})["problems"]
    return {found["id"].removeprefix("limit/"): found for found in problems if found["id"].startswith("limit/")}


def test_doctor_warns_from_four_fifths_of_the_secrets_and_the_limit_refuses_new_ones(yard):
    uncounted = {SECRETS + b"ingress/certificates/%d" % number: b"x" for number in range(5)}
    store(yard, uncounted | {SECRETS + b"s%d" % number: b"x" for number in range(15_999)})
    assert not warnings(yard)
    yard.ask("secret.set", {"name": "another", "value": b"x"})
    assert warnings(yard)["secrets_max"]["summary"] == "16,000 of 20,000 secrets are in use"
    store(yard, {SECRETS + b"t%d" % number: b"x" for number in range(4_000)})
    with pytest.raises(Failed, match=r"secrets_max: .* limit of 20000 secrets$"):
        yard.ask("secret.set", {"name": "too-many", "value": b"x"})
    assert yard.ask("secret.set", {"name": "another", "value": b"replaced"})


def test_the_number_of_images_is_limited(yard):
    tag = TagRecord("sha256:" + "a" * 64, "").dump()
    store(yard, {TAGS + b"localhost/old:%d" % number: tag for number in range(20_000)})
    assert warnings(yard)["images_max"]["summary"].startswith("20,000 of 20,000 ")
    refused = yard.try_push("localhost/web:1", b"layer")
    assert refused.exit_code == 1
    assert "images_max" in refused.output


def begin_release(yard: Yard, name: str, containers: int) -> None:
    arguments = deploy_arguments(name, Application(containers))
    for file in arguments["files"]:
        lines = file["content"].splitlines(keepends=True)
        file["content"] = "".join(line for line in lines if not line.startswith("Route"))
    yard.ask("app.deploy", arguments)


def deploy(yard: Yard, name: str, containers: int) -> None:
    begin_release(yard, name, containers)
    yard.wait(lambda: yard.ask("app.status", {"name": name})["state"] == "running")


def leave_four_addresses_each(yard: Yard, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(inventory, "ADDRESSES_MAX", 4)
    monkeypatch.setattr("argosy_core.rules.network.subnets.MACHINE_SUBNETS_MAX", 1)
    monkeypatch.setattr(SimContainers, "open", ReportingRunner.open)
    add_bridges(yard.fleet, monkeypatch)
    for machine in yard.fleet.machines:
        machine.crash(power=True)
        machine.start()
    yard.world.run(8)
    yard.ok("network", "enable")


def test_a_release_names_the_limit_instead_of_a_machine_that_never_qualifies(yard, monkeypatch):
    def engine(machine, place):
        return None if machine is yard.fleet.machines[0] else SimContainers(machine, place)

    def reason() -> str:
        return yard.ask("app.status", {"name": "shop"})["releases"][0]["reason"]

    monkeypatch.setattr("tests.sim.fleet.SimContainers", engine)
    leave_four_addresses_each(yard, monkeypatch)
    begin_release(yard, "shop", 9)
    yard.wait(lambda: "no machine can take it" in reason())
    assert "addresses_max" in reason()


def test_an_application_does_not_survive_if_the_other_machines_lack_addresses(yard, monkeypatch):
    leave_four_addresses_each(yard, monkeypatch)
    deploy(yard, "shop", 7)
    assert yard.ask("app.status", {"name": "shop"})["survival"]["answer"] == "yes"
    assert not warnings(yard)

    deploy(yard, "blog", 3)
    survival = yard.ask("app.status", {"name": "shop"})["survival"]
    assert survival["answer"] == "no"
    assert "no machine can run shop-web@" in survival["reasons"][0]
    assert "addresses_max" in survival["reasons"][0]
    assert warnings(yard)["addresses_max"]["summary"] == "10 of 12 addresses for Compose containers are in use"

    # With the lowest limits, every count that this cluster has must lead to a warning.
    monkeypatch.setattr(limits, "COUNTED", [(replace(limit, most=1), count) for limit, count in limits.COUNTED])
    summaries = {name: warning["summary"].split()[0] for name, warning in warnings(yard).items()}
    assert summaries["apps_max"] == "2"
    assert summaries["service_instances_max"] == "6"
    assert int(summaries["cluster_units_max"]) == len(yard.units())
