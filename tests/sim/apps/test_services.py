"""Where the services of an application run, and what a plan and a failed release say about them."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from msgspec.structs import replace

from actors.leader.deployment.rollouts import target_of
from actors.stored_units import new_record
from argosy_core.rules.records import Desired, StateRecord
from argosy_core.rules.scheduling import placement
from argosy_core.rules.scheduling.placement import Candidate, Placements

from ...argosy_core.rules.compose.projects import project, spec
from ..shell import open_shell


def test_replicas_go_to_different_machines_although_one_has_the_fewest_units() -> None:
    found = project({"web": {"deploy": {"replicas": 2}}})
    state = Placements({name: Candidate(name, name) for name in ("m1", "m2")}, on={"m1": {"a", "b", "c"}})
    for replica in (spec(found, "web@1"), spec(found, "web@2")):
        state.set_spec(replica.name.full, replica)
        state.place(replica.name.full, placement.choose(replica, state).machine)
    assert (set(state.where["web@1.service"]), set(state.where["web@2.service"])) == ({"m2"}, {"m1"})


@pytest.mark.parametrize(
    ("result", "last_exit", "reason"),
    [
        ("timeout", "SIGKILL", "it took too long (see TimeoutStartSec=), SIGKILL"),
        ("exit-code", "exit status 3", "it has failed, exit status 3"),
        ("protocol", None, "protocol"),
    ],
)
def test_the_result_of_a_failed_unit_is_explained(result: str, last_exit: str | None, reason: str) -> None:
    wanted = replace(new_record("[Service]\nExecStart=/bin/serve\n"), desired=Desired.LAUNCHED)
    state = StateRecord("db.service", "loaded", "failed", "failed", result, "none", 0, wanted.hash, 0, 1, 0, {}, 0.0)
    assert target_of(wanted, {"m1": replace(state, run=wanted.run, last_exit=last_exit)}).reason == reason


def test_the_plan_shows_services_that_share_a_new_volume_on_their_one_machine(tmp_path: Path) -> None:
    for name in ("app", "thumbnails"):
        (tmp_path / f"{name}.service").write_text("[Service]\nExecStart=/bin/serve\nStateDirectory=uploads\n")
    with open_shell(1, agents=1) as shell:
        plan = json.loads(shell.run("app", "plan", tmp_path, "--name", "wiki", "--json").stdout)
    assert len(plan["rows"]) == 2 and len({row["machine"] for row in plan["rows"]}) == 1
