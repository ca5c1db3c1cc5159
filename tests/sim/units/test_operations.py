"""``cluster operations`` lists what is in progress, and the commands that it names cancel that."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from msgspec import to_builtins

from actors.operator.verbs.cluster import OPERATIONS
from actors.replica.messages import Propose
from argosy.gateway.public_views import PublicViews
from argosy_core.rules.ingress.certificates.records import ORDERS, OrderRecord
from argosy_core.rules.operations import SOURCES, Operation
from argosy_core.rules.records import UPDATES, VOLUME_OPERATIONS, UpdateStatus, VolumeOperation, VolumePhase
from argosy_core.store import commands

from ..files.site import until
from ..shell import Shell, open_shell

WEB = "[Service]\nExecStart=/bin/serve 1\n[X-Argosy]\nUpdate=monitor 0s\nReplicas=4\n"


@pytest.fixture
def shell(tmp_path: Path) -> Iterator[Shell]:
    with open_shell(1, agents=1) as opened:
        (tmp_path / "web@.service").write_text(WEB)
        opened.ok("app", "deploy", tmp_path, "--name", "shop")
        yield opened


def listed(shell: Shell) -> dict[str, Any]:
    return {row["kind"]: row for row in json.loads(shell.ok("cluster", "operations", "--json"))["operations"]}


def wait_for(shell: Shell, *kinds: str) -> dict[str, Any]:
    until(shell, lambda: tuple(listed(shell)) == kinds, 120)
    return listed(shell)


def test_a_release_is_listed_with_its_rollout_until_it_is_canceled(shell: Shell, tmp_path: Path) -> None:
    assert shell.ok("cluster", "operations") == "no operation is in progress\n"
    (tmp_path / "web@.service").write_text(WEB.replace("serve 1", "serve 2").replace("0s", "20s"))
    shell.ok("app", "deploy", tmp_path, "--name", "shop", "--no-block")
    found = wait_for(shell, "release", "rollout")
    assert found["rollout"]["progress"].endswith("of 4 changed")
    assert "argosy app rollback shop" in shell.ok("cluster", "operations")
    shell.ok(*shlex.split(found["release"]["cancel"])[1:])
    wait_for(shell)
    assert "serve 1" in shell.ok("unit", "cat", "shop-web@1")


def test_a_drain_is_listed_only_while_the_machine_has_units(shell: Shell) -> None:
    shell.ok("machine", "drain", "m1")
    assert not listed(shell)
    shell.ok("machine", "drain", "a1", "--no-block", "--reason", "new disk")
    drain = listed(shell)["drain"]
    assert (drain["subject"], drain["reason"]) == ("a1", "new disk") and drain["deadline"]
    shell.ok(*shlex.split(drain["cancel"])[1:])
    assert not listed(shell)


def test_a_rebalance_gets_its_events_from_the_view(shell: Shell) -> None:
    shell.ok("machine", "drain", "m1")
    shell.ok("machine", "undrain", "m1")
    shell.ok("cluster", "rebalance", "--apply")
    wait_for(shell, "rebalance")
    wait_for(shell)
    events = shell.ok("events", "--kind", "operation")
    assert events.count("rebalance of cluster: begun") == events.count("rebalance of cluster: ended") == 1


def test_a_rolling_restart_is_listed(shell: Shell) -> None:
    shell.ok("unit", "restart", "--rolling", "--no-block", "shop-web@")
    assert listed(shell)["restart"]["subject"] == "shop-web@.service"
    wait_for(shell)


def move(phase: VolumePhase) -> bytes:
    machines = {"source": "1", "source_name": "m1", "target": "2", "target_name": "m2"}
    volumes = {"volume": "/a b", "volumes": (), "copied": (), "units": ()}
    return VolumeOperation(id="1", kind="move", phase=phase, began=1, since=5, **machines, **volumes).dump()


def update(state: str) -> bytes:
    return UpdateStatus("m1", "beta", "a", "1", 1, state, "", {}).dump()


@pytest.mark.parametrize(
    ("prefix", "value", "expected"),
    [
        (VOLUME_OPERATIONS, move(VolumePhase.STOPPING), ("/a b", "stopping", 905, "argosy volume cancel '/a b'")),
        (VOLUME_OPERATIONS, move(VolumePhase.SWITCHING), ("/a b", "switching", None, "")),
        (UPDATES, update("draining"), ("m1", "draining", None, "argosy release halt --channel beta")),
        (UPDATES, update("trial"), ("m1", "trial", None, "")),
        (UPDATES, update("idle"), None),
        (ORDERS, OrderRecord("", "", url="/order/1").dump(), ("name", "ordering", None, "")),
    ],
    ids=range(6),
)
def test_a_cancellation_is_offered_only_while_it_works(prefix: bytes, value: bytes, expected: object) -> None:
    found = SOURCES[prefix]("name", value)
    assert (found and (found.subject, found.phase, found.deadline, found.cancel)) == expected


def test_the_open_port_learns_no_name_of_a_site(shell: Shell) -> None:
    order = commands.put(ORDERS + b"hidden.example", OrderRecord("", "").dump())
    shell.fleet.machines[0].host.raft.ask(Propose(order), block=False)
    shell.world.run(2)
    assert "hidden.example" not in shell.ok("events")

    rows = [Operation("certificate-order", "hidden.example", "waiting"), Operation("rollout", "web.service", "rolling")]
    control = SimpleNamespace(ask_back=lambda _, then: then({"operations": to_builtins(rows), "total": 2}, None))
    replies: list[object] = []
    PublicViews(control, lambda: 0.0).get(OPERATIONS(), replies.append)
    assert "web.service" in str(replies) and "hidden.example" not in str(replies)
