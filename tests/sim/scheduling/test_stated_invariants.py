"""The simulator fails a test when the lease, Raft or a release breaks one of its stated invariants."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

import pytest

from actors.local import lease
from actors.local.lease import LEASE_S, MachineLease
from argosy_core.rules.apps.records import Stage as PartStage
from argosy_core.rules.apps.releases import release
from kernel.defects import witness
from kernel.sim import Faults, World

from ..apps.shop import Shop
from ..stage import Stage

breaks_an_invariant = pytest.mark.provokes("an invariant was broken")


@pytest.fixture
def stage() -> Iterator[Stage]:
    with World(1, Faults()) as world:
        stage = Stage(world, 1)
        assert world.run_until(lambda: _lease(stage).held, 10)
        yield stage


def _lease(stage: Stage) -> MachineLease:
    return stage.fleet.machines[0].host.machine.view


@breaks_an_invariant
def test_a_deadline_after_the_end_of_the_lease_is_noticed(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lease, "KILL_SHARE", 1.1)
    with pytest.raises(AssertionError, match="machine breaks an invariant .* after the lease's end"):
        stage.world.run(LEASE_S)


@pytest.mark.parametrize(
    ("fields", "complaint"),
    [
        ({"id": 0}, "without an id"),
        ({"kept_at": 1e9}, "has run out"),
        ({"_is_abandoned": True}, "abandoned"),
        ({"_acquiring": True}, "a second lease"),
        ({"pending": 7}, "is pending"),
        ({"held": False, "id": 0, "_acquiring": True, "_outlasts_restart": True}, "restart"),
    ],
)
def test_fields_of_the_lease_that_disagree_are_noticed(stage: Stage, fields: dict[str, object], complaint: str) -> None:
    vars(_lease(stage)).update(fields)
    assert complaint in _lease(stage).broken_invariant()


@breaks_an_invariant
def test_an_acknowledgement_beyond_the_log_is_noticed(stage: Stage) -> None:
    raft = stage.fleet.leader().host.raft.view.raft
    next(iter(raft.progress.values())).match = raft.log.last_index + 100
    with pytest.raises(AssertionError, match="raft breaks an invariant .* match"):
        stage.world.run(1)


@breaks_an_invariant
def test_a_release_that_ignores_its_order_is_noticed(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(release._Turn, "_lets_start", lambda *_: True)
    shop = Shop(stage, monkeypatch)
    shop.deploy()
    with pytest.raises(AssertionError, match="releases breaks an invariant .* must not begin before"):
        shop.deploy(db="2", migrate="2", web="2")


@breaks_an_invariant
def test_a_release_that_skips_a_stage_is_noticed(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    edit_part = release._Turn._edit_part

    def call_it_up(turn: release._Turn, name: str, edits: list, partly: PartStage, wholly: PartStage) -> None:
        edit_part(turn, name, edits, partly, PartStage.UP if wholly is PartStage.STARTED else wholly)

    monkeypatch.setattr(release._Turn, "_edit_part", call_it_up)
    with pytest.raises(AssertionError, match="the stage up of .* must not follow placed"):
        Shop(stage, monkeypatch).deploy()


def test_a_caller_cannot_hide_a_broken_invariant(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    records: list[str] = []
    with monkeypatch.context() as patch, suppress(AssertionError):
        patch.setattr(witness, "records", records)
        _lease(stage).pending = 7
        stage.world.run(LEASE_S)
    assert "a lease is pending" in records[0]
