"""A machine that shuts down stops its units first."""

from __future__ import annotations

from actors.local.store import StoreAccess
from actors.machine import ShutDown
from kernel.sim import Faults, World

from ..stage import Stage

ON_AGENT = "[X-Fleet]\nMachineID=a1\n"


def shut_down(stage: Stage, machine: str = "a1") -> None:
    answer = stage.machine(machine).host.machine.ask(ShutDown(20), block=False)
    stage.wait(lambda: answer.done)
    assert answer.value == []


def test_units_stop_in_reverse_order_trigger_nothing_and_start_after_the_boot() -> None:
    with World(1, Faults()) as world:
        stage = Stage(world, 1, size=1, agents=1)
        stage.put(
            db=ON_AGENT + "[Unit]\nOnSuccess=alarm.service\nOnFailure=alarm.service\n",
            web=ON_AGENT + "[Unit]\nAfter=db.service\n[X-Argosy]\nPort=http\nAnnounce=/web\nWithdrawDelay=6s\n",
            alarm="[X-Fleet]\nMachineID=m1\n",
            late=ON_AGENT,
        )
        stage.do("unit.start", "db", "web")
        began = world.now
        shut_down(stage)
        assert world.now - began >= 6
        stage.do("unit.start", "late", no_block=True)
        world.run(5)
        assert stage.log() == ["+db", "+web", "-web", "-db"]
        stage.machine("a1").crash(power=True)
        stage.machine("a1").start()
        stage.until("db", "web", "late")


def test_a_unit_starts_elsewhere_while_a_slower_one_is_still_stopping() -> None:
    with World(1, Faults()) as world:
        stage, prefers = Stage(world, 1, size=1, agents=1), "[X-Argosy]\nAffinity=first=yes\n"
        stage.fleet.do("machine.metadata", machine="a1", metadata={"first": "yes"})
        stage.put(
            slow=ON_AGENT + "[X-Argosy]\nPort=http\nAnnounce=/slow\nWithdrawDelay=1min\n",
            web=prefers,
            patient=prefers + "LostAfter=5min\n",
            late=prefers,
        )
        stage.do("unit.start", "slow", "web", "patient")
        assert stage.where("web") == "a1"
        stage.machine("a1").host.machine.ask(ShutDown(100), block=False)
        stage.wait(lambda: stage.where("web") == "m1" and stage.where("patient") != "a1", 4)
        stage.do("unit.start", "late")
        assert [stage.where(unit) or "" for unit in ("slow", "late", "patient")] == ["a1", "m1", ""]


def test_without_a_quorum_no_unit_waits_for_its_withdrawal() -> None:
    with World(1, Faults()) as world:
        stage = Stage(world, 1, size=1, agents=1)
        stage.put(web=ON_AGENT + "[X-Argosy]\nPort=http\nAnnounce=/web\nWithdrawDelay=1min\n")
        stage.do("unit.start", "web")
        stage.machine("m1").crash(power=True)
        shut_down(stage)
        assert not stage.running()


def test_a_unit_whose_claim_is_still_being_written_does_not_start(monkeypatch) -> None:
    with World(1, Faults()) as world:
        stage, write = Stage(world, 1, size=1, agents=1), StoreAccess.write
        stage.put(web=ON_AGENT)

        async def slowly(store, *arguments):
            await store._turns.sleep(3)
            return await write(store, *arguments)

        monkeypatch.setattr(StoreAccess, "write", slowly)
        stage.do("unit.start", "web", no_block=True)
        world.run(1)
        shut_down(stage)
        world.run(10)
        assert stage.log() == []
