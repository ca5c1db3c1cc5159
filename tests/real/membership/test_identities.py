"""Hosts whose disks are cloned, and whose addresses change.  The tests are the steps of one story."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from transport.context import Context

from ...waiting import PATIENCE_S, wait_until
from ..cluster import request, run_argosy
from ..hosts import Hosts

EVERYBODY = ["h1", "h2", "h3", "h4"]


class Movable(Hosts):
    network = "127.0.0"

    def address(self, number: int) -> str:
        return f"{self.network}.1:{7000 + self.offset + number}"

    def clone(self, number: int) -> Path:
        ignored = shutil.ignore_patterns("*.sock", "*.tmp")
        return shutil.copytree(self.folder / f"h{number}", self.folder / f"copy{number}", ignore=ignored)

    def start_clone(self, number: int) -> subprocess.CompletedProcess[str]:
        places = (
            f"--data-dir {self.folder}/copy{number} --transport {self.address(5)} --client 127.0.0.1:{self.port(5)}"
        )
        words = f"start --name h{number} {places} --grpc 127.0.0.1:{2383 + self.offset} --supervisor built-in"
        return run_argosy(self.folder, *words.split(), seconds=PATIENCE_S)

    def listed(self) -> dict[str, str]:
        return {row["name"]: row["address"] for row in self.json("cluster", "status")["members"]}


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Movable]:
    with Movable.at_free_ports(tmp_path_factory.mktemp("identities"), 5) as made:
        made.found(3, 1)
        yield made


@pytest.mark.parametrize("number", [2, 4], ids=["voter", "agent"])
def test_a_clone_is_refused_and_reported(hosts: Movable, number: int) -> None:
    before = hosts.listed()
    hosts.clone(number)
    refused = hosts.start_clone(number)
    assert refused.returncode == 1 and hosts.address(number) in refused.stderr and hosts.address(5) in refused.stderr
    wait_until("the report", lambda: f"h{number}: cloned" in hosts.argosy("doctor").stdout)
    assert hosts.listed() == before


def test_a_clone_without_a_recorded_address_is_refused_too(hosts: Movable) -> None:
    (hosts.clone(3) / "address.json").unlink()
    assert "is a copy" in hosts.start_clone(3).stderr
    wait_until("the original", lambda: hosts.states().get("h3") == "ready")
    assert hosts.listed()["h3"] == hosts.address(3)


def test_all_machines_get_new_addresses(hosts: Movable) -> None:
    hosts.ok("kv", "put", "/kept", "yes")
    for number in (1, 2, 3, 4):
        hosts.kill(number)
    assert "is a copy" in hosts.start_clone(2).stderr, "a clone does not take over while the original restarts"
    hosts.network = "127.0.1"
    voters = {f"h{number}": hosts.address(number) for number in (1, 2, 3)}
    for number in (1, 2, 3, 4):
        hosts.start(number, "--join", ",".join(voters.values()))
    wait_until("a quorum", lambda: hosts.argosy("--timeout=5", "kv", "put", "/new", "yes").returncode == 0)
    wait_until("the new addresses", lambda: hosts.listed() == voters)
    wait_until(
        "a write through the agent", lambda: request(hosts.port(4), "PUT", "/v2/keys/a", {"value": "1"}).status < 300
    )
    wait_until("all machines", lambda: sorted(hosts.ready()) == EVERYBODY)
    assert "yes" in hosts.ok("kv", "get", "/kept")
    assert voters["h1"] in Context.load(hosts.folder / "h1/context.toml").endpoints


def test_the_original_returns_when_a_clone_that_took_its_place_is_switched_off(hosts: Movable) -> None:
    """The clone starts while the original is off, and so counts as a machine that has moved."""
    hosts.kill(3)
    shutil.copytree(hosts.folder / "h3", hosts.folder / "h5", ignore=shutil.ignore_patterns("*.sock"))
    hosts.start(5, "--name", "h3")
    wait_until("the clone's address", lambda: hosts.listed()["h3"] == hosts.address(5))
    hosts.start(3)
    wait_until("the report", lambda: "cloned: the machines at" in (hosts.folder / "h5.log").read_text())
    hosts.kill(5)
    wait_until("the original's address", lambda: hosts.listed()["h3"] == hosts.address(3))
    wait_until("all machines", lambda: sorted(hosts.ready()) == EVERYBODY)
