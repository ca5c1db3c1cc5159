"""A machine's problems reach the status, and a completed job is not a problem."""

from __future__ import annotations

import errno
from collections.abc import Iterator
from typing import Any

import pytest

from actors.machine import ENGINE_DOWN
from argosy.gateway.web import PARTS, overview_of
from argosy_core.rules.records import MACHINES, MachineRecord, key_of
from argosy_core.rules.severity import up_and_wanted
from kernel.sim import Faults, World

from ..disk import HeldWrites
from ..stage import Stage

FULL = "disk full: /data"


@pytest.fixture
def stage() -> Iterator[Stage]:
    """The voters m1 to m3, and an agent."""
    with World(1, Faults()) as world:
        made = Stage(world, 1, before=lambda fleet: setattr(fleet, "has_engines", True), agents=1)
        made.wait(lambda: [row["state"] for row in made.fleet.do("machine.list")] == ["ready"] * 4)
        yield made


def _listed(stage: Stage) -> dict[str, list[str]]:
    return {row["name"]: row["problems"] for row in stage.fleet.do("machine.list") if row["problems"]}


def _margin(stage: Stage) -> int:
    return int(stage.fleet.do("cluster.status")["quorum_margin"])


def _leader(stage: Stage) -> Any:
    return stage.machine(stage.fleet.do("cluster.status")["leader"])


def _follower(stage: Stage) -> Any:
    leader = _leader(stage)
    return next(machine for machine in stage.fleet.machines if machine is not leader)


def _agent(stage: Stage) -> Any:
    return stage.fleet.machines[-1]


def _record(reader: Any, machine: Any) -> MachineRecord:
    return MachineRecord.load(reader.host.raft.view.store.live[key_of(MACHINES, machine.name)].value)


@pytest.mark.parametrize("pick", [_leader, _follower])
@pytest.mark.parametrize(("full", "summary"), [(FULL, "disk full"), ("", "disk stalled")])
def test_a_voter_whose_log_waits_says_so_in_its_record(stage: Stage, pick: Any, full: str, summary: str) -> None:
    machine = pick(stage)
    other = next(other for other in stage.fleet.machines if other is not machine)
    disk = HeldWrites(machine, full)
    stage.fleet.command("kv.put", key="/k", value="v")
    stage.wait(lambda: _record(other, machine).cannot_write)
    status = stage.fleet.do("cluster.status")
    assert status["quorum_margin"] == 0
    assert [member["name"] for member in status["members"] if member["cannot_write"]] == [machine.name]
    (text,) = stage.fleet.do("machine.show", machine=machine.name)["problems"]
    assert text.startswith(summary) and _listed(stage) == {machine.name: [text]}
    disk.release()
    stage.wait(lambda: not _record(other, machine).problems and _margin(stage) == 1)
    assert not _listed(stage)


def test_problems_show_when_no_record_can_be_written(stage: Stage) -> None:
    voters = stage.fleet.machines[:3]
    disks = [HeldWrites(machine, FULL) for machine in voters]
    stage.wait(lambda: _listed(stage) == {machine.name: [FULL] for machine in voters})
    assert _margin(stage) == -1 and not _record(voters[0], voters[0]).problems
    stage.world.run(20)
    for disk in disks:
        disk.release()
    stage.wait(lambda: _margin(stage) == 1)
    stage.world.run(20)
    assert not any(_record(voters[0], machine).problems for machine in voters)


def test_an_agents_problem_is_listed_and_leaves_the_margin_alone(stage: Stage) -> None:
    agent = _agent(stage)
    agent.host.system.problems.report("disk", FULL, cannot_write=True)
    stage.wait(lambda: _listed(stage) == {agent.name: [FULL]})
    status = stage.fleet.do("cluster.status")
    assert (status["quorum_margin"], status["problems"]) == (1, [{"machine": agent.name, "text": FULL}])
    agent.host.system.problems.clear("disk")
    stage.wait(lambda: not _listed(stage))
    events = [(row["kind"], row["text"]) for row in stage.fleet.do("events")["rows"] if row["machine"] == agent.name]
    assert events[-2:] == [("problem", FULL), ("resolved", f"resolved: {FULL}")]


def test_a_record_that_could_not_be_written_is_written_later(stage: Stage) -> None:
    """The voters refuse writes for a moment, and renew leases all the while."""
    agent, replicas = _agent(stage), [machine.host.raft.view for machine in stage.fleet.machines[:3]]
    for replica in replicas:
        replica.quarantine = "for a moment"
    agent.host.system.problems.report("disk", FULL)
    stage.world.run(0.5)
    for replica in replicas:
        replica.quarantine = ""
    assert agent.name not in _listed(stage)
    stage.wait(lambda: _listed(stage) == {agent.name: [FULL]})


def test_a_voter_with_a_damaged_store_says_so_in_its_record(stage: Stage) -> None:
    leader, machine = _leader(stage), _follower(stage)
    machine.host.raft.view.store.hash ^= 1
    stage.wait(lambda: _record(leader, machine).cannot_write)
    assert _record(leader, machine).problems[0].startswith("store damaged")


@pytest.mark.parametrize("pick", [_leader, _follower, _agent])
def test_a_host_whose_disk_fails_leaves_the_cause_in_its_record(stage: Stage, pick: Any) -> None:
    def fail(*_: float) -> None:
        raise OSError(errno.EIO, "Input/output error", "/data/lease")

    machine = pick(stage)
    system = machine.host.system
    system._on_fatal = lambda _: stage.world.call_later(0, machine.crash)
    machine.host.machine._mailbox.actor._ports.processes.set_lease = fail
    stage.wait(lambda: stage.state(machine.name) == "lost")
    text = "disk fault: /data/lease cannot be written (Input/output error)"
    assert (_listed(stage), str(system.failed)) == ({machine.name: [text]}, text)


def test_a_store_above_its_quota_is_a_problem(stage: Stage) -> None:
    machine = _follower(stage)
    replica = machine.host.raft.view
    replica.settings = type(replica.settings)(quota_bytes=1)
    stage.wait(lambda: machine.name in _listed(stage))
    assert _listed(stage)[machine.name][0].startswith("store full")


def test_an_engine_that_stops_answering_is_a_problem(stage: Stage) -> None:
    agent = _agent(stage)
    containers = agent.host.machine._mailbox.actor._ports.containers
    answer = containers.find_version
    containers.find_version = lambda done: done("")
    stage.wait(lambda: _listed(stage) == {agent.name: [ENGINE_DOWN]})
    assert not _record(_leader(stage), agent).cannot_write
    containers.find_version = answer
    stage.wait(lambda: not _listed(stage))


def test_a_completed_job_is_not_down_but_a_service_that_exited_is(stage: Stage) -> None:
    stage.put(job="Type=oneshot\n", everywhere="Type=oneshot\n[X-Fleet]\nGlobal=yes\n", web="")
    stage.put(timed="SuccessExitStatus=1\n", quitter="SuccessExitStatus=1\n")
    stage.fleet.do("unit.submit", files=[{"name": "timed.timer", "content": "[Timer]\nOnActiveSec=1\n"}])
    stage.fleet.do("unit.start", units=["job", "everywhere", "timed.timer", "web", "quitter"], no_block=True)
    stage.until("timed", "web", "quitter")
    for unit in ("timed", "quitter"):
        stage.end(unit)
    stage.world.run(5)
    rows = stage.fleet.do("unit.list")
    assert {row["unit"] for row in rows if row["completed"]} == {"job.service", "everywhere.service", "timed.service"}
    assert up_and_wanted(rows) == (2, 3), "web and the timer, but not the quitter"
    shown = overview_of({**dict.fromkeys(PARTS), "units": rows})
    assert (shown["up"], shown["wanted"], shown["counts"]) == (2, 3, {"active": 2, "completed": 6, "inactive": 1})
    unplaced = [s.value for s in _leader(stage).host.system.metrics() if s.name == "argosy_scheduler_unplaced_units"]
    assert unplaced == [0]


def test_no_voter_reboots_while_the_others_could_not_write(stage: Stage) -> None:
    """The voter with the problem may: the quorum does not count on it."""
    full, other = _follower(stage), _leader(stage).name
    full.host.system.problems.report("disk", FULL, cannot_write=True)
    stage.wait(lambda: _listed(stage) == {full.name: [FULL]})
    stage.world.run(1)
    assert f"{full.name} cannot write" in stage.fleet.do("lock.acquire", machine=other)["quorum"]
    token = stage.fleet.do("lock.acquire", machine=full.name)["token"]
    stage.fleet.do("lock.release", machine=full.name, token=token)
    full.host.system.problems.clear("disk")
    stage.world.run(1)
    assert stage.fleet.do("lock.acquire", machine=other)["token"]
