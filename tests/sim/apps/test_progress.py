"""The mixed simulation makes progress, and notices defects that only prevent progress."""

from dataclasses import replace

import pytest

from actors.replica.expiry import Expiry
from argosy_core.rules.apps.records import Phase
from argosy_core.rules.apps.releases import release
from argosy_core.rules.deploy import health
from argosy_core.rules.scheduling import site_brake
from argosy_core.store.leases import LeaseKeeper
from kernel.sim import World

from ...compiled import needs_interpreter
from .. import progress
from ..fleet import FleetFailure
from ..seeds import PLANTED, few_of, first_of_soak


@pytest.mark.parametrize("seed", few_of(range(12), 2))
def test_the_cluster_makes_progress_once_faults_end(seed):
    run = progress.play(seed)
    assert run.fleet.books.starts > run.replicas + 2


def test_a_release_does_not_wait_for_clocks_that_are_ahead(monkeypatch):
    with World(1) as world:
        run = progress.Run(world, 1, 3, 0, monkeypatch)
        run.replicas = 3
        run.require_ready()
        for machine in run.fleet.machines:
            world.machines[machine.name].offset = 0 if machine is run.fleet.leader() else 600
        run.begin()
        versions = run.live | {"web@": "2"}
        run.shop.release(run.files(versions), run.replicas)
        run.require_outcome(versions)
        assert run.live == versions


def misjudge(patch, change):
    judge = health.judge
    patch.setattr(health, "judge", lambda *args, **more: replace(run := judge(*args, **more), state=change(run.state)))


def a_unit_without_a_machine_has_failed(patch):
    misjudge(patch, lambda state: replace(state, failed=True, unplaced=False) if state.unplaced else state)


def a_failed_unit_is_healthy(patch):
    misjudge(patch, lambda state: replace(state, failed=False, well=True) if state.failed else state)


def a_rollback_stands_still(patch):
    step = release.step
    patch.setattr(
        release,
        "step",
        lambda app, facts: release.Step(app) if app.deployment.phase is Phase.RETURNING else step(app, facts),
    )


def long_turns_extend_leases(patch):
    forgive = LeaseKeeper.forgive
    patch.setattr(LeaseKeeper, "forgive", lambda keeper, seconds, *_: forgive(keeper, seconds))
    patch.setattr(Expiry, "misses_machine", lambda _: False)


def lost_units_are_not_moved(patch):
    patch.setattr(site_brake, "brake", lambda lost, _: lost > 0)


#: With all kinds of faults, these take dozens of seeds to find.  Only `make soak` has the time for that.
NARROWED = {a_unit_without_a_machine_has_failed: ("move",), long_turns_extend_leases: ()}


@pytest.mark.soak
@pytest.mark.parametrize(
    ("plant", "symptom"),
    [
        (a_unit_without_a_machine_has_failed, "a good release is live"),
        (a_failed_unit_is_healthy, "a bad release is rolled back"),
        (a_rollback_stands_still, "the release ends"),
        pytest.param(long_turns_extend_leases, "a dead machine has no lease", marks=needs_interpreter),
        (lost_units_are_not_moved, "every unit runs"),
    ],
)
@PLANTED
def test_a_planted_defect_is_found(plant, symptom, monkeypatch):
    plant(monkeypatch)
    kinds = progress.FAULTS if first_of_soak() else NARROWED.get(plant, progress.FAULTS)
    with pytest.raises(FleetFailure, match=f"^no progress: {symptom}"):
        for seed in range(40):
            progress.play(seed, kinds=kinds)
