"""A unit leaves the traffic before a planned stop; the fleet's invariant fails a test that signals it earlier."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from actors.local.lease import LEASE_S
from actors.operator.verbs.unit import STOP
from actors.replica.messages import Propose
from actors.unit.withdrawal import Withdrawal
from argosy_core.rules.ingress.records import SERVING, Confirmation, confirmation_key
from argosy_core.rules.records import ENDPOINTS, EndpointRecord
from argosy_core.rules.withdrawal import CONFIRM_S_MAX, DELAY_S
from argosy_core.store import commands
from kernel.sim import Faults, World

from ..fleet import FleetFailure
from ..stage import Stage

ANNOUNCED = "ExecStop=/bin/goodbye\n[X-Argosy]\nPort=http\nAnnounce=/services/%p\nHealthCheck=tcp://:PORT\n"
ROUTED = "[X-Argosy]\nRoute=shop.test\n"
#: Virtual seconds that a simulated process needs to end, and its machine to hear of a change.
SLACK_S = 0.7


@pytest.fixture
def stage() -> Iterator[Stage]:
    with World(1, Faults()) as world:
        yield Stage(world, 1, size=1, agents=1)


def live(stage: Stage) -> dict[bytes, Any]:
    return dict(stage.machine("m1").host.raft.view.store.live)


def endpoint(stage: Stage) -> EndpointRecord | None:
    found = [item.value for key, item in live(stage).items() if key.startswith(ENDPOINTS + b"api/a1/")]
    return EndpointRecord.load(found[0]) if found else None


def withdrawal(stage: Stage) -> int:
    return record.withdrawal if (record := endpoint(stage)) is not None else 0


def start(stage: Stage, text: str = ANNOUNCED) -> None:
    """Run api@1 on the agent."""
    stage.put(api_=text + "[X-Fleet]\nMachineID=a1\n")
    stage.do("unit.start", "api@1")


def has_ended(stage: Stage) -> bool:
    return "-api@1" in stage.log()


def withdraw(stage: Stage, verb: str = "unit.stop") -> int:
    """Ask for a stop, and return the number of its withdrawal once that is stored."""
    stage.do(verb, "api@1", no_block=True)
    stage.wait(lambda: withdrawal(stage), 1)
    return withdrawal(stage)


def seconds_to_end(stage: Stage) -> float:
    began = stage.world.now
    stage.wait(lambda: has_ended(stage), 60)
    return stage.world.now - began


def stops(stage: Stage) -> int:
    """How often ExecStop= was run."""
    return sum("api@1.service runs stop.0" in line for line in stage.world.log)


def write(stage: Stage, command: Any) -> None:
    answer = stage.machine("m1").host.raft.ask(Propose(command), block=False)
    stage.wait(lambda: answer.done)


def confirm(stage: Stage, ingress: str, number: int) -> None:
    write(stage, commands.put(confirmation_key("a1", "api@1.service", ingress), Confirmation(number).dump()))


def update(stage: Stage) -> None:
    content = f"[Service]\nExecStart=/bin/other\n{ANNOUNCED}Service=shop\n[X-Fleet]\nMachineID=a1\n"
    stage.fleet.do("unit.update", files=[{"name": "api@.service", "content": content}])


def command(verb: str) -> Callable[[Stage], object]:
    return lambda stage: stage.do(verb, "api@1", no_block=True)


PLANNED: dict[str, Callable[[Stage], object]] = {
    **{verb: command(f"unit.{verb}") for verb in ("stop", "restart", "unload", "destroy")},
    "scale": lambda stage: stage.fleet.do("unit.scale", unit="api@", count=0),
    "update": update,
    "drain": lambda stage: stage.fleet.do("machine.drain", machine="a1", deadline_s=0.01, no_block=True),
}


@pytest.mark.parametrize("how", PLANNED)
def test_a_planned_stop_follows_the_withdrawal_after_the_delay(stage: Stage, how: str) -> None:
    start(stage)
    PLANNED[how](stage)
    stage.wait(lambda: withdrawal(stage), 2)
    assert b"/services/api/1" not in live(stage)
    assert DELAY_S - 0.1 < seconds_to_end(stage) < DELAY_S + SLACK_S
    stage.wait(lambda: not withdrawal(stage), 1)


def test_the_invariant_notices_a_stop_without_a_withdrawal(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Withdrawal, "begin", lambda *_: False)
    start(stage, ROUTED)
    with pytest.raises(FleetFailure, match="before its withdrawal"):
        stage.do("unit.stop", "api@1")


@pytest.mark.parametrize(
    ("text", "delay"),
    [
        (ANNOUNCED + "WithdrawDelay=5s\n", 5),
        (ANNOUNCED + "WithdrawDelay=0\n", 0),
        ("[X-Argosy]\nPort=http\nWithdrawDelay=2s\n", 2),
        ("[X-Argosy]\nPort=http\n", 0),
        (ROUTED, 0),  # no ingress runs
    ],
)
def test_the_delay_depends_on_the_file(stage: Stage, text: str, delay: float) -> None:
    start(stage, text)
    stage.do("unit.stop", "api@1", no_block=True)
    assert delay <= seconds_to_end(stage) < delay + SLACK_S


def test_a_unit_that_fails_its_check_is_stopped_at_once(stage: Stage) -> None:
    stage.put(api_=ANNOUNCED.replace("tcp://:PORT", "exec:/bin/bad"))
    stage.do("unit.start", "api@1", no_block=True)
    stage.until("api@1")
    stage.do("unit.stop", "api@1", no_block=True)
    assert seconds_to_end(stage) < SLACK_S


def test_a_start_during_the_withdrawal_waits_for_a_new_process(stage: Stage) -> None:
    start(stage)
    withdraw(stage)
    (row,) = stage.fleet.do("unit.status", unit="api@1")["rows"]
    assert (row["active"], row["sub"], row["endpoints"]) == ("deactivating", "withdrawing", {})
    stage.do("unit.start", "api@1")
    assert stage.log() == ["+api@1", "-api@1", "+api@1"] and b"/services/api/1" in live(stage)


def test_a_unit_that_crashes_during_its_withdrawal_is_not_restarted(stage: Stage) -> None:
    start(stage, "Restart=always\n" + ANNOUNCED + "WithdrawDelay=20s\n")
    withdraw(stage, "unit.destroy")
    stage.end("api@1")
    stage.wait(lambda: not any(b"api@1" in key for key in live(stage) if b"/state/" in key), 1)
    assert stage.log() == ["+api@1", "-api@1"]


def test_a_routed_unit_waits_for_every_ingress(stage: Stage) -> None:
    start(stage, ROUTED)
    for ingress in (b"x", b"y", b"z"):
        write(stage, commands.put(SERVING + ingress, b"{}"))
    number = withdraw(stage, "unit.destroy")
    confirm(stage, "x", number)
    confirm(stage, "y", number + 1)  # of another withdrawal
    write(stage, commands.delete(SERVING + b"z"))
    stage.world.run(5)
    assert not has_ended(stage)
    confirm(stage, "y", number)
    assert seconds_to_end(stage) < SLACK_S


def test_a_silent_ingress_holds_a_stop_up_only_until_the_limit(stage: Stage, caplog: pytest.LogCaptureFixture) -> None:
    start(stage, ROUTED)
    write(stage, commands.put(SERVING + b"x", b"{}"))
    withdraw(stage)
    assert CONFIRM_S_MAX - 0.2 < seconds_to_end(stage) < CONFIRM_S_MAX + SLACK_S
    assert "the ingress has not confirmed on x" in caplog.text


def test_a_missing_quorum_holds_a_stop_up_only_until_the_limit(stage: Stage) -> None:
    start(stage)
    manager = stage.machine("a1").host.system.find("units/api@1.service")._mailbox.actor
    stage.machine("m1").host.control.ask(STOP(units=["api@1"], no_block=True), block=False)
    assert stage.world.run_until(lambda: manager.state().sub == "withdrawing", 2)
    stage.machine("m1").crash()
    assert CONFIRM_S_MAX < seconds_to_end(stage) < DELAY_S + CONFIRM_S_MAX + 2 * SLACK_S


def test_the_fence_cuts_a_withdrawal_short(stage: Stage) -> None:
    start(stage, ANNOUNCED + "OnPartition=stop\nWithdrawDelay=1min\n")
    withdraw(stage, "unit.restart")
    stage.world.partition({"a1"})
    assert seconds_to_end(stage) < LEASE_S
    stage.world.heal()
    stage.wait(lambda: b"/services/api/1" in live(stage), 15)
    stage.world.run(70)
    assert stage.log() == ["+api@1", "-api@1", "+api@1"]


def kill_actor(path: str) -> Callable[[Stage], object]:
    return lambda stage: stage.machine("a1").host.system.find(path).kill()


def crash_host(stage: Stage) -> None:
    stage.machine("a1").crash(power=False)
    stage.machine("a1").start()


def restart_host(stage: Stage) -> None:
    assert stage.fleet.stop_host(stage.machine("a1"))
    stage.machine("a1").start()


INTERRUPTIONS: dict[str, Callable[[Stage], object]] = {
    "manager": kill_actor("units/api@1.service"),
    "machine": kill_actor("machine"),
    "crash": crash_host,
    "restart": restart_host,
    "link": lambda stage: stage.machine("a1").place.shims["api@1.service"].lose_link(0.1),
}


@pytest.mark.parametrize("verb", ["unit.stop", "unit.restart", "unit.destroy"])
@pytest.mark.parametrize("how", INTERRUPTIONS)
def test_an_interrupted_withdrawal_is_finished(stage: Stage, how: str, verb: str) -> None:
    start(stage)
    withdraw(stage, verb)
    INTERRUPTIONS[how](stage)

    def stays_withdrawn() -> None:
        assert has_ended(stage) or b"/services/api/1" not in stage.machine("m1").host.raft.view.store.live

    stage.wait(lambda: has_ended(stage), 5, stays_withdrawn)
    stage.wait(lambda: not withdrawal(stage) and bool(stage.running()) == (verb == "unit.restart"), 5)
    assert stops(stage) == 1


def test_an_interrupted_withdrawal_is_undone_if_the_unit_is_wanted_again(stage: Stage) -> None:
    start(stage)
    withdraw(stage)
    stage.machine("a1").crash(power=False)
    stage.do("unit.start", "api@1", no_block=True)
    stage.world.run(0.5)
    stage.machine("a1").start()
    stage.wait(lambda: b"/services/api/1" in live(stage) and not withdrawal(stage), 3)
    assert stage.log() == ["+api@1"]


@pytest.mark.parametrize("verb", ["unit.restart", "unit.destroy"])
def test_a_stop_that_was_ordered_while_the_host_was_down_begins_with_a_withdrawal(stage: Stage, verb: str) -> None:
    start(stage)
    assert stage.fleet.stop_host(stage.machine("a1"))
    stage.do(verb, "api@1", no_block=True)
    stage.world.run(1)
    stage.machine("a1").start()
    stage.wait(lambda: withdrawal(stage), 3)
    assert seconds_to_end(stage) > DELAY_S - 0.1 and stops(stage) == 1
