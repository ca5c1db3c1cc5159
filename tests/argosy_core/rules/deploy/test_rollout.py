"""Rollouts: policies as they are written, and one step after another, without any actor."""

from __future__ import annotations

import json
import math
from collections.abc import Callable
from functools import partial

import pytest
from hypothesis import given
from hypothesis import strategies as st

from argosy_core.rules.deploy import rollout
from argosy_core.rules.deploy.census import Census
from argosy_core.rules.deploy.migrations import Migrations
from argosy_core.rules.deploy.rollout import Phase, Policy, Target
from argosy_core.rules.records import RolloutRecord
from argosy_core.rules.unitfile.directives.rollout_policy import policy

from ....work import TOLERANCE, Compared, growth


def test_a_policy_is_read() -> None:
    """Each part by its name; what is not said is as it is by default."""
    assert policy("parallel 3, order start-first, canary 1, monitor 30s, deadline 5min, on-failure pause") == Policy(
        3, "start-first", 1, 30.0, "pause", 300.0
    )
    assert policy("monitor 0s") == Policy(monitor=0.0)


@pytest.mark.parametrize(
    ("text", "told"),
    [
        ("parallel", "is not one of: parallel N"),
        ("paralel 3", "is not one of"),
        ("parallel 0", "a number from 1"),
        ("order upside-down", "one of stop-first, start-first"),
        ("on-failure cry", "one of rollback, pause, continue"),
        ("monitor infinity", "expected a finite time span"),
        ("parallel 1, parallel 2", "given twice"),
        ("monitor soon", "not a time span"),
    ],
)
def test_an_invalid_policy_names_the_accepted_values(text: str, told: str) -> None:
    """As a sentence."""
    with pytest.raises(ValueError, match=told):
        policy(text)


class Play:
    """Targets that do as they are told, but for those that do not work with the new version."""

    def __init__(self, count: int, how: Policy, broken: set[str] | None = None) -> None:
        self.now = 1000.0
        self.names = [f"t{n}" for n in range(count)]
        self.version = dict.fromkeys(self.names, "old")
        self.since = dict.fromkeys(self.names, 0.0)
        self.broken = broken or set()
        self.record = rollout.begin("old", "new", self.names, how, self.now)
        self.down_at_once = 0

    def advance(self, seconds: float = 1.0) -> Phase:
        """Advance the time, and take one step."""
        self.now += seconds
        step = rollout.step(self.record, {n: self._target(n) for n in self.names}, self.now)
        for name in step.change:
            self.version[name], self.since[name] = step.version, self.now + 2
        self.record = step.record
        self.down_at_once = max(self.down_at_once, sum(not self._target(n).well for n in self.names))
        return self.record.phase

    def _target(self, name: str) -> Target:
        bad = name in self.broken and self.version[name] == "new"
        return Target(
            self.version[name], self.now >= self.since[name] and not bad, bad, "it fell over", self.since[name]
        )

    def until(self, *phases: Phase) -> Phase:
        """Step until it is in one of the phases."""
        for _ in range(10_000):
            if (now := self.advance()) in phases:
                return now
        raise AssertionError(self.record)


@pytest.mark.slow("It takes too long for `make test`.")
@given(st.integers(1, 12), st.integers(1, 5), st.integers(0, 3), st.floats(0, 20))
def test_a_good_version_reaches_all_targets_within_the_parallelism(
    count: int, parallel: int, canary: int, monitor: float
) -> None:
    """Whatever the policy; a canary waits for an operator."""
    play = Play(count, Policy(parallel, canary=canary, monitor=monitor))
    if canary and count > canary:
        assert play.until(Phase.WAITING, Phase.DONE) is Phase.WAITING
        assert sum(version == "new" for version in play.version.values()) == canary
        play.record = rollout.promote(play.record)
    assert play.until(Phase.DONE) is Phase.DONE
    assert set(play.version.values()) == {"new"} and play.down_at_once <= max(parallel, canary)


@given(st.integers(1, 12), st.integers(1, 5), st.data())
def test_a_bad_version_is_rolled_back_on_all_targets(count: int, parallel: int, data: st.DataObject) -> None:
    """And no more are touched than the policy allows."""
    bad = {f"t{data.draw(st.integers(0, count - 1))}"}
    play = Play(count, Policy(parallel, monitor=5), bad)
    assert play.until(Phase.ROLLED_BACK, Phase.DONE) is Phase.ROLLED_BACK
    assert set(play.version.values()) == {"old"} and play.down_at_once <= parallel + 1
    assert "it fell over" in play.record.reason


def test_pause_and_continue_on_failure() -> None:
    """Pause waits for an operator; continue goes on without the failed ones, and says so."""
    play = Play(4, Policy(on_failure="pause", monitor=1), {"t1"})
    assert play.until(Phase.PAUSED) and play.version == {"t0": "new", "t1": "new", "t2": "old", "t3": "old"}
    play.broken = set()
    play.record = rollout.resume(play.record, play.now)
    assert play.until(Phase.DONE)
    play = Play(4, Policy(on_failure="continue", monitor=1), {"t1"})
    play.until(Phase.DONE)
    assert play.record.failed == ("t1",) and set(play.version.values()) == {"new"}


def test_a_failed_canary_waits_for_the_operator_with_on_failure_continue() -> None:
    """The other targets get the new version only once somebody promotes it."""
    play = Play(4, policy("canary 1, on-failure continue"), broken={"t0"})
    assert play.until(Phase.WAITING, Phase.DONE) is Phase.WAITING
    assert play.record.reason == "0 of 1 canaries are healthy: promote, or roll back"
    assert [name for name, version in play.version.items() if version == "new"] == ["t0"]
    play.record = rollout.promote(play.record)
    assert play.until(Phase.DONE) is Phase.DONE
    assert set(play.version.values()) == {"new"} and play.record.failed == ("t0",)


def test_a_target_that_never_becomes_healthy_fails_at_the_deadline() -> None:
    """Though it does not say that it failed."""
    play = Play(2, Policy(monitor=1, deadline=60))
    play.advance()
    play.since["t0"] = 1e9
    begun = play.now
    assert play.until(Phase.ROLLING_BACK) and 60 <= play.now - begun <= 62
    play.since["t0"] = play.now
    assert play.until(Phase.ROLLED_BACK)


def test_a_failed_rollback_is_reported() -> None:
    """A return that fails ends as failed, not as done."""
    play = Play(2, Policy(monitor=1, deadline=30), {"t0"})
    play.until(Phase.ROLLING_BACK)
    play.advance()
    play.since["t0"] = 1e9
    assert play.until(Phase.FAILED, Phase.ROLLED_BACK) is Phase.FAILED
    assert "the version before does not work either: t0" in play.record.reason


@pytest.mark.parametrize("parallel", [1, 3])
def test_a_rollback_to_a_failing_version_costs_one_healthy_target(parallel: int) -> None:
    play = Play(9, Policy(parallel, monitor=1, deadline=30))
    play.until(Phase.DONE)
    play.record = rollout.back(play.record, "asked")
    play.advance()
    play.since["t0"] = 1e9
    assert play.until(Phase.FAILED, Phase.ROLLED_BACK) is Phase.FAILED
    assert [*play.version.values()] == ["old"] + ["new"] * 8 and "8 of 9 are healthy" in play.record.reason


@pytest.mark.parametrize("is_pending", [True, False])
def test_only_a_fault_of_its_own_fails_a_target_that_was_healthy(is_pending: bool) -> None:
    record, census = rollout.begin("old", "new", ["t"], Policy(monitor=10, deadline=30), 0), Census("new")
    down = Target("new", False, is_pending=is_pending)
    for now, target in ((0, Target("old", True)), (28, Target("new", True, since=28)), (31, down)):
        census.note("t", target, now)
        record = rollout.step(record, census, now).record
    assert record.phase is (Phase.ROLLING if is_pending else Phase.ROLLING_BACK)
    assert not is_pending or rollout.step(record, census, 62).record.phase is Phase.DONE


@pytest.mark.parametrize("is_rollback", [False, True])
def test_a_step_without_a_census_is_linear(is_rollback: bool) -> None:
    def prepare(count: int) -> Callable[[], object]:
        targets = {Compared(n): Target("new", n % 2 == 0) for n in range(count)}
        record = rollout.begin("old", "new", list(targets), Policy(), 0)
        return lambda: rollout.step(rollout.back(record, "asked") if is_rollback else record, targets, 1)

    assert growth(prepare, 100) < TOLERANCE


def test_rollout_records_are_compatible_with_the_previous_version() -> None:
    """It expects every one of these fields, and no other in the policy."""
    stored = {
        "from": "old",
        "to": "new",
        "kind": "template",
        "targets": ["t0", "t1"],
        "policy": {
            "parallel": 1,
            "order": "stop-first",
            "canary": 0,
            "monitor": 10.0,
            "on_failure": "rollback",
            "deadline": 300.0,
        },
        "surge": 0,
        "phase": "rolling",
        "began": 1000.0,
        "changed": {"t0": 1001.5},
        "reason": "",
        "resume": "",
        "failed": [],
        "ended": 0.0,
        "ailing": [],
    }
    record = RolloutRecord.load(json.dumps(stored).encode())
    assert (record.phase, record.changed) == (Phase.ROLLING, {"t0": 1001.5})
    assert json.loads(record.dump()) == stored


@pytest.mark.parametrize("works", [False, True])
def test_an_instance_that_moves_during_a_rollback_gets_no_untried_version(works: bool) -> None:
    targets = {name: Target("new", True) for name in "abc"}
    step = rollout.step(rollout.back(rollout.begin("old", "new", list(targets), Policy(), 0), "why"), targets, 1)
    assert step.change == ("a",)
    targets |= {"a": Target("old", False), "c": Target("new", False, is_pending=True)}
    step = rollout.step(step.record, targets, 2)
    assert not step.change
    step = rollout.step(step.record, targets | {"a": Target("old", works, not works)}, 10)
    assert ("c" in step.change, step.record.phase) == (works, Phase.ROLLING_BACK if works else Phase.FAILED)


def test_a_failed_replica_turns_its_rollout_back_only_after_the_migration_of_another() -> None:
    record = rollout.begin("old", "new", ["a", "b"], Policy(parallel=2), 1000.0)
    record = rollout.step(record, dict.fromkeys("ab", Target("old", True)), 1000.0).record
    failed = Target("new", False, failed=True)
    migrating = Target("new", False, is_at_work=True, migration_end=math.inf)
    assert rollout.step(record, {"a": migrating, "b": failed}, 1010.0).record.phase is Phase.ROLLING
    migrated = Target("new", True, since=1020.0, migration_end=1020.0)
    assert rollout.step(record, {"a": migrated, "b": failed}, 1021.0).record.phase is Phase.ROLLING_BACK


def test_a_deadline_counts_anew_after_the_migration_of_another_service() -> None:
    how = Policy(deadline=100.0)
    record = rollout.step(
        rollout.begin("old", "new", ["web"], how, 1000.0), {"web": Target("old", True)}, 1000.0
    ).record
    for now, end, phase in (
        (1101, math.inf, Phase.ROLLING),
        (1250, 1160, Phase.ROLLING),
        (1261, 1160, Phase.ROLLING_BACK),
    ):
        migrations = partial(Migrations, [("worker", Target("new", True, migration_end=end))])
        record = rollout.step(record, {"web": Target("new", False)}, now, migrations=migrations).record
        assert record.phase is phase, now
