"""Dependencies between units: plans, phases and holds."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from argosy_core.rules.records import Desired, StateRecord, UnitRecord
from argosy_core.rules.scheduling.ordering.dependencies import Graph, Hold, Phase, outcome, phase, plan
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.spec import UnitSpec

WANTED = UnitRecord("", "h", Desired.LAUNCHED)


def specs(**units: str) -> dict[str, UnitSpec]:
    """Services by short name, with these lines in [Unit]."""
    return {
        f"{name}.service": parser.load(f"{name}.service", f"[Unit]\n{text}\n[Service]\nExecStart=/bin/a\n")[0]
        for name, text in units.items()
    }


def state(active: str, sub: str = "", **more: Any) -> StateRecord:
    some = {"unit": "a.service", "load_state": "loaded", "restarts": 0, "fence": 1, "pid": 0, "ports": {}, "since": 0.0}
    about = {"hash": "h", "run": 0, "active": active, "sub": sub, "health": "none", "result": "success"}
    return StateRecord(**some | about | more)


@pytest.mark.parametrize(
    ("found", "then"),
    [
        (state("active", "running"), Phase.UP),
        (state("active", "running", health="failing"), Phase.UNWELL),
        (state("activating", "start"), Phase.STARTING),
        (state("activating", "auto-restart"), Phase.STARTING),
        (state("deactivating", "stop"), Phase.STOPPING),
        (state("failed", "failed", result="exit-code"), Phase.FAILED),
        (state("inactive", "dead"), Phase.WAITING),
        (state("inactive", "dead", last_exit="0"), Phase.DONE),
        (state("inactive", "dead", problem="Condition"), Phase.DONE),
        (state("active", "running", run=-1), Phase.STOPPING),
        (state("inactive", "dead", last_exit="0", run=-1), Phase.WAITING),
    ],
)
def test_phases(found: StateRecord, then: Phase) -> None:
    """A state of another start, or of another file, says nothing of this one but that it is still up."""
    assert phase(WANTED, True, [found]) is then
    stopped = phase(replace(WANTED, desired=Desired.LOADED), True, [found])
    assert stopped is (Phase.STOPPING if found.active in ("active", "activating", "deactivating") else Phase.OFF)


def test_a_unit_that_is_held_is_about_to_start() -> None:
    """Whatever it did before."""
    assert phase(WANTED, False, [state("inactive", "dead", last_exit="0")]) is Phase.WAITING
    assert phase(WANTED, True, []) is Phase.WAITING


@pytest.mark.parametrize(
    ("line", "db", "held"),
    [
        ("After=db.service", Phase.OFF, None),
        ("After=db.service", Phase.FAILED, None),
        ("After=db.service", Phase.DONE, None),
        ("After=db.service", Phase.UP, None),
        ("After=db.service", Phase.STARTING, False),
        ("After=db.service", Phase.UNWELL, False),
        ("After=db.service", Phase.STOPPING, False),
        ("After=db.service", Phase.WAITING, False),
        ("Wants=db.service", Phase.FAILED, None),
        ("Requires=db.service", Phase.FAILED, None),
        ("Requires=db.service", Phase.OFF, False),
        ("Requires=db.service\nAfter=db.service", Phase.FAILED, True),
        ("Requires=db.service\nAfter=db.service", Phase.DONE, None),
        ("Requires=db.service\nAfter=db.service", Phase.UP, None),
        ("Requisite=db.service\nAfter=db.service", Phase.DONE, True),
        ("BindsTo=db.service", Phase.STARTING, False),
        ("BindsTo=db.service", Phase.UP, None),
        ("BindsTo=db.service", Phase.DONE, True),
        ("BindsTo=other.service\nAfter=docker.service", Phase.OFF, None),
    ],
)
def test_dependencies_that_delay_or_block_a_start(line: str, db: Phase, held: bool | None) -> None:
    """None: nothing; else whether it is blocked, so that nobody need wait."""
    hold = Graph(specs(web=line, db="")).may_start("web.service", lambda unit: db)
    assert (hold.blocked if hold is not None else None) is held


def test_before_is_the_inverse_of_after() -> None:
    graph = Graph(specs(web="", db="Before=web.service"))
    assert graph.may_start("web.service", lambda unit: Phase.STARTING) == Hold(
        "it comes after db.service, which is starting"
    )
    assert graph.may_start("db.service", lambda unit: Phase.WAITING) is None
    assert graph.must_linger("db.service", lambda unit: unit == "web.service") == "web.service"
    assert graph.must_linger("web.service", lambda unit: True) == ""
    assert graph.involved == {"web.service", "db.service"}


def test_binds_to_propagates_a_stop() -> None:
    """Also when that is only restarted; health does not count."""
    graph = Graph(specs(web="BindsTo=db.service", db=""))
    for now in Phase:
        hold = graph.may_stay("web.service", lambda unit, now=now: now)  # type: ignore[misc]
        assert (hold is None) is (now in (Phase.UP, Phase.UNWELL))


@pytest.mark.parametrize(
    ("units", "after"),
    [
        ({"a": "BindsTo=b.service\nBefore=b.service", "b": ""}, {"b": "a"}),
        ({"a": "BindsTo=b.service", "b": "After=c.service", "c": "After=a.service"}, {"b": "c", "c": "a"}),
        ({"a": "BindsTo=b.service", "b": "BindsTo=a.service\nAfter=a.service"}, {"b": "a"}),
        ({"a": "BindsTo=b.service", "b": "BindsTo=a.service", "c": "BindsTo=a.service"}, {"c": "a"}),
    ],
)
def test_binds_to_orders_units_only_where_that_closes_no_cycle(units: dict[str, str], after: dict[str, str]) -> None:
    graph = Graph(specs(**units))
    assert not graph.cycle(graph.specs)
    assert {unit[0]: "".join(other[0] for other in others) for unit, others in graph.after.items() if others} == after


@pytest.mark.parametrize("main", list(Phase))
def test_a_sidekick_that_comes_first_runs_until_its_unit_has_ended(main: Phase) -> None:
    graph = Graph(specs(side="BindsTo=main.service\nBefore=main.service", main=""))
    phases = {"main.service": main, "side.service": Phase.UP}
    is_held = main in (Phase.OFF, Phase.FAILED, Phase.DONE)
    assert (graph.may_start("side.service", phases.__getitem__) is not None) is is_held
    assert (graph.may_stay("side.service", phases.__getitem__) is not None) is is_held


def test_units_that_are_bound_to_each_other_do_not_restart_each_other() -> None:
    graph = Graph(specs(side="BindsTo=main.service\nBefore=main.service", main="BindsTo=side.service"))
    phases = {"main.service": Phase.FAILED, "side.service": Phase.WAITING}
    assert graph.may_stay("main.service", phases.__getitem__) is None
    assert graph.may_start("side.service", phases.__getitem__) == Hold("BindsTo=main.service, which is failed", True)


def test_cycles_are_named() -> None:
    assert Graph(specs(a="After=b.service", b="After=c.service", c="After=a.service")).cycle(["a.service"]) == [
        "a.service",
        "b.service",
        "c.service",
        "a.service",
    ]
    assert not Graph(specs(a="After=b.service c.service", b="After=c.service", c="After=c.service")).cycle(
        ["a.service"]
    )


def test_plans() -> None:
    """A start pulls in, a stop and a restart go to whoever depends; each unit is named once."""
    units = specs(
        web="Requires=db.service\nWants=cache.service missing.service",
        db="BindsTo=disk.service",
        disk="",
        cache="",
        part="PartOf=db.service",
        foe="Conflicts=db.service",
        needy="Requisite=db.service",
    )
    started = plan("start", ["web.service"], units, units.get)
    assert started.launch == ["cache.service", "db.service", "disk.service"] and started.stop == ["foe.service"]
    assert plan("start", ["needy.service"], units, units.get).requisites == [("needy.service", "db.service")]
    assert plan("stop", ["disk.service"], units, units.get).stop == [
        "db.service",
        "needy.service",
        "part.service",
        "web.service",
    ]
    assert plan("restart", ["db.service"], units, units.get).restart == ["needy.service", "part.service", "web.service"]
    assert not plan("stop", ["web.service"], units, units.get).stop


def test_outcomes() -> None:
    assert outcome(WANTED, state("failed", "failed", result="exit-code")) == "OnFailure"
    assert outcome(WANTED, state("inactive", "dead", last_exit="0")) == "OnSuccess"
    for nothing in (
        state("active"),
        state("activating", "auto-restart"),
        state("inactive", "dead"),
        state("failed", "failed", run=3),
    ):
        assert outcome(WANTED, nothing) == ""
    assert outcome(replace(WANTED, desired=Desired.LOADED), state("inactive", "dead", last_exit="0")) == ""
