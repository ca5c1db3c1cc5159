"""Every cause of a move meets every guard, in a whole pass of the scheduler over a few stored records."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace

from actors.leader.scheduling.decisions import Pass
from actors.leader.scheduling.forecasts import Forecasts
from actors.leader.scheduling.phases import Phases
from actors.leader.updates.scheduler import Scheduler
from actors.stored_units import new_record
from argosy_core.rules.causes import Cause
from argosy_core.rules.images.holders import HOLDERS, ImageHolders
from argosy_core.rules.network.attachments import READY
from argosy_core.rules.records import (
    BY_UPDATER,
    MACHINES,
    ORDERS,
    PLACES,
    REBALANCE,
    SECRETS,
    STATES,
    UNITS,
    Desired,
    Drain,
    MachineRecord,
    Orders,
    PlaceRecord,
    PlannedMove,
    RebalancePlan,
    StateRecord,
    key_of,
)
from argosy_core.rules.records.machines import DrainImages, Quarantine
from argosy_core.rules.unitfile.container.companions import embedded
from argosy_core.rules.updates.probes import MachineProbe
from argosy_core.rules.version import VERSION

from .test_decisions import Stored, changes

WEB = "shop-web@1.service"
IMAGE = "r.test/web:1"
APPLICATION = "[X-Argosy]\nApplication=shop\n"
SERVICE = f"[Container]\nImage={IMAGE}\nSecret=token\n{APPLICATION}Reschedule=1\nStartAfter=shop-setup.service\n"
OTHER = f"[Container]\nImage=other\n{APPLICATION}"


class Case(Stored):
    """``WEB`` works on m1, and its sibling on m3. Nothing keeps it from moving to m2, which is larger."""

    def __init__(self) -> None:
        super().__init__()
        self.text = SERVICE
        self.state: dict[str, Any] = {}
        self.sibling: dict[str, Any] = {}
        self.machine: dict[str, Any] = {}
        self.drain: Drain | None = None
        self.holders = ImageHolders(("m1", "m2", "m3"))
        self.addresses: dict[str, tuple[str, ...]] = {}
        self.put(key_of(SECRETS, "token"), Orders())
        for name, gib in (("m1", 1), ("m2", 8), ("m3", 8)):
            record = MachineRecord(name, "", "", {}, "", argosy=VERSION, network=READY, memory=gib << 30)
            self.put(key_of(MACHINES, name), record)

    def run(self, unit: str, text: str, machine: str, **differences: Any) -> None:
        record = replace(new_record(text), desired=Desired.LAUNCHED)
        state = StateRecord(unit, "loaded", "active", "running", "success", "none", 0, record.hash, 0, 1, 1, {}, 0.0)
        self.put(key_of(UNITS, unit), record)
        self.put(key_of(PLACES, machine, unit), PlaceRecord(record.content, record.hash, True))
        self.put(key_of(STATES, machine, unit), replace(state, **differences))

    def decide(self) -> Pass:
        self.run(WEB, self.text, "m1", **self.state)
        self.run("shop-web@2.service", self.text, "m3", **self.sibling)
        self.put(key_of(HOLDERS, IMAGE), self.holders)
        if self.drain is not None:
            self.put(key_of(ORDERS, "m1"), Orders(drain=self.drain))
        turn = self.begin()
        view = turn.view
        if self.machine:
            view.placements.set_machine(dataclasses.replace(view.placements.machines["m1"], **self.machine))
            (view.machines.shutting_down if "shuts_down" in self.machine else view.machines.impaired).add("m1")
        for machine, addresses in self.addresses.items():
            view.placements.ties.note_addresses(machine, addresses)
        for now in (0.0, 100.0):
            turn.losses.note(view, now)
        forecasts = Forecasts()
        forecasts.failing_pulls.add("m1")
        phases = Phases(forecasts, Scheduler.UPDATE_PHASES())
        if self.state.get("result") == "oom-kill":
            phases.killed.add(WEB)
        phases.run(turn, 100.0, False, 0)
        return turn


# -- the causes ---------------------------------------------------------------------------------------


def drain(case: Case, **more: Any) -> None:
    case.drain = Drain(900.0, more.pop("deadline", 2000.0), "", images=DrainImages(), **more)


def rebalancing(case: Case) -> None:
    for number in range(3):
        case.run(f"filler-{number}.service", "[Service]\nExecStart=/a\n", "m1")
    case.put(REBALANCE, RebalancePlan((PlannedMove(WEB, "m1", "m2"),), 6, 0.0))


def shutdown(case: Case) -> None:
    case.machine = {"shuts_down": True}
    case.state = {"active": "inactive", "sub": "dead", "pid": 0, "is_halted": True}


def failure(case: Case) -> None:
    case.state = {"active": "failed", "sub": "failed", "result": "exit-code", "pid": 0}


def lack_of_memory(case: Case) -> None:
    case.state = {"active": "activating", "sub": "auto-restart", "result": "oom-kill", "pid": 0}


def quarantine(case: Case) -> None:
    case.put(key_of(ORDERS, "m1"), Orders(quarantine=Quarantine("linux", "no tunnel", (MachineProbe.NETWORK,))))


def broken_tunnel(case: Case) -> None:
    network = "[Container]\nNetwork=shop.network\n" + embedded("shop.network", "[Network]\n")
    case.text += network
    case.run("shop-db.service", OTHER + network, "m3")
    case.machine = {"lacks_tunnels": True, "broken_tunnels": ("m3",)}


def silent_engine(case: Case) -> None:
    case.machine = {"engine_version": ""}
    case.state = {"active": "activating", "sub": "auto-restart", "pid": 0}


def failed_pull(case: Case) -> None:
    case.holders = ImageHolders(("m2", "m3"), refused={"m1": "denied"})
    case.state = {"active": "activating", "sub": "start", "pid": 0, "problem": "denied", "cause": Cause.REGISTRY}


def missing_address(case: Case) -> None:
    case.text += "[Container]\nPublishPort=100.70.1.2:8080:8080\n"
    case.addresses = {"m1": (), "m2": ("100.70.1.2",), "m3": ()}
    case.state = {"active": "activating", "sub": "auto-restart", "pid": 0}


# -- the guards ---------------------------------------------------------------------------------------


def no_room(case: Case) -> None:
    for machine in ("m2", "m3"):
        case.run(f"hermit-{machine}.service", "[Service]\nExecStart=/a\n[X-Fleet]\nConflicts=shop-web@1*\n", machine)


def unnamed_volume(case: Case) -> None:
    case.state["has_unnamed_volumes"] = True


def written_file(case: Case) -> None:
    case.state["has_written_files"] = True


def data_of_a_sidecar(case: Case) -> None:
    case.run("sidecar.service", f"[Container]\nImage=a\n[X-Fleet]\nMachineOf={WEB}\n", "m1", has_written_files=True)


def deleted_secret(case: Case) -> None:
    del case.items[key_of(SECRETS, "token")]


def sibling_down(case: Case) -> None:
    case.sibling = {"health": "failing"}


def missing_image(case: Case) -> None:
    case.holders = replace(case.holders, machines=tuple({"m1"}.intersection(case.holders.machines)))
    if case.drain is not None:
        case.drain = replace(case.drain, images=DrainImages({WEB: "m2 is fetching its image"}))


def unhealthy_dependency(case: Case) -> None:
    case.run("shop-setup.service", OTHER, "m2", health="failing")


def running_job(case: Case) -> None:
    text = f"[Service]\nType=oneshot\nExecStart=/a\n[X-Fleet]\nMachineOf={WEB}\n"
    case.run("report.service", text, "m1", active="activating", sub="start")


def job_of_the_application(case: Case) -> None:
    case.run("shop-report.service", f"[Service]\nType=oneshot\n{OTHER}", "m2", active="activating", sub="start")


#: Each guard, with a part of the answer that it gives.
GUARDS = {
    no_room: "no other machine",
    unnamed_volume: "an unnamed volume on m1",
    written_file: "a file that it has written on m1",
    data_of_a_sidecar: "sidecar.service would have to move too",
    deleted_secret: "without the secret token",
    sibling_down: "shop-web@2.service must run first",
    missing_image: "is fetching its image",
    unhealthy_dependency: "without shop-setup.service",
    running_job: "finishes its run first",
    job_of_the_application: "the job shop-report.service may need it",
}
ALWAYS = {no_room, unnamed_volume, written_file, data_of_a_sidecar, deleted_secret}
PLANNED = ALWAYS | {sibling_down, missing_image, unhealthy_dependency}
Change = Callable[[Case], None]
#: Each cause, with the code under which it is recorded, and the guards that hold it up.
CAUSES: dict[str, tuple[Change, str, set[Change]]] = {
    "drain": (drain, "drain", PLANNED | {running_job}),
    "round": (lambda case: drain(case, by=BY_UPDATER), "drain", PLANNED),  # Its clearance waits for jobs.
    "retirement": (lambda case: drain(case, retires=True), "drain", set(GUARDS)),
    "deadline": (lambda case: drain(case, deadline=950.0), "drain", set()),
    "rebalancing": (rebalancing, "rebalance", PLANNED | {running_job}),
    "shutdown": (shutdown, "drain", ALWAYS),
    "failure": (failure, "failed", ALWAYS),
    "memory": (lack_of_memory, "failed", ALWAYS),
    "quarantine": (quarantine, "constraint", ALWAYS | {sibling_down}),
    "tunnel": (broken_tunnel, "constraint", ALWAYS | {sibling_down}),
    "engine": (silent_engine, "constraint", ALWAYS),
    "pull": (failed_pull, "failed", ALWAYS | {missing_image}),
    "address": (missing_address, "constraint", ALWAYS),
}
#: The triggers of these causes do not even ask.
NOT_ASKED = {
    "tunnel": {unnamed_volume, written_file, data_of_a_sidecar, running_job},
    "pull": {unnamed_volume, written_file, missing_image},
}


def decided(*changes_of_case: Change) -> tuple[Pass, bool]:
    case = Case()
    for change in changes_of_case:
        change(case)
    turn = case.decide()
    return turn, ("delete", f"m1/{WEB}") in changes(turn)


def test_nothing_moves_without_a_cause() -> None:
    assert not any(decided(guard)[1] for guard in GUARDS)


@pytest.mark.parametrize("name", CAUSES)
def test_every_cause_meets_every_guard(name: str) -> None:
    cause, code, holding = CAUSES[name]
    turn, has_left = decided(cause)
    assert has_left and turn.moved == {code: 1}, turn.staying
    for guard, answer in GUARDS.items():
        turn, has_left = decided(cause, guard)
        if guard in NOT_ASKED.get(name, ()):
            assert not has_left, guard.__name__
        elif guard in holding:
            assert not has_left and answer in turn.staying[WEB], guard.__name__
        else:
            assert has_left, (guard.__name__, turn.staying)
