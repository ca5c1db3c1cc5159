"""The state machine of a release refuses the changes and the records that would break its guarantees."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from argosy_core.rules.apps.records import AppRecord, Deployment, Phase, Progress, Release, Stage
from argosy_core.rules.apps.releases.history import trimmed
from argosy_core.rules.apps.releases.states import (
    PHASE_TRANSITIONS,
    STAGE_TRANSITIONS,
    broken_by,
    broken_invariant,
    forbidden_transition,
)

LIVE = Release(1, "ann", 1.0, {}, ended=2.0)


def record(
    phase: Phase | None, number: int = 2, db: Stage | None = None, web: Stage | None = None, **more: Any
) -> AppRecord:
    """Return a consistent record of a release in this phase, in which ``web`` waits for ``db``."""
    progress = {name: Progress(stage, 3.0) for name, stage in (("db", db), ("web", web)) if stage is not None}
    work = Deployment(phase, {"db": (), "web": ("db",)}, progress, **more) if phase is not None else None
    failure = "it has crashed" if phase is Phase.RETURNING else ""
    newest = Release(number, "ann", 3.0, {}, ended=0.0 if work else 4.0, failure=failure)
    return AppRecord((LIVE, newest), number if phase in (Phase.PRUNING, None) else 1, work)


def test_the_tables_cover_every_phase_and_stage() -> None:
    assert set(PHASE_TRANSITIONS) == {None, *Phase}
    assert set(STAGE_TRANSITIONS) == set(Phase) - {Phase.REMOVING}
    assert set(STAGE_TRANSITIONS[Phase.RETURNING]) == {None, *Stage}


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (record(None), record(Phase.FETCHING, 3)),
        (record(Phase.FETCHING, db=Stage.PLACED), record(Phase.ROLLING, db=Stage.STARTED)),
        (record(Phase.ROLLING, db=Stage.STARTED), record(Phase.ROLLING, db=Stage.UP, web=Stage.ROLLING)),
        (record(Phase.ROLLING, db=Stage.UP), record(Phase.RETURNING, db=Stage.UP)),
        (record(Phase.RETURNING, db=Stage.BEGUN), record(Phase.FETCHING, 3)),
        (record(Phase.ROLLING, db=Stage.UP), record(Phase.REMOVING)),
    ],
)
def test_ordinary_changes_are_allowed(before: AppRecord, after: AppRecord) -> None:
    assert forbidden_transition(before, after) == ""


@pytest.mark.parametrize(
    ("before", "after", "complaint"),
    [
        (record(Phase.PRUNING), record(Phase.RETURNING), "returning must not follow pruning"),
        (record(Phase.RETURNING), record(Phase.ROLLING), "rolling must not follow returning"),
        (record(Phase.ROLLING), record(None), "None must not follow rolling"),
        (record(Phase.FETCHING), record(Phase.FETCHING, 3), "fetching must not follow fetching"),
        (record(Phase.RETURNING), record(Phase.FETCHING), "exactly once"),
        (record(Phase.FETCHING), record(Phase.FETCHING, db=Stage.STARTED), "started of db must not follow None"),
        (record(Phase.ROLLING, db=Stage.ROLLING), record(Phase.ROLLING, db=Stage.DONE), "done of db must not follow"),
        (record(Phase.ROLLING, db=Stage.UP), record(Phase.RETURNING), "None of db must not follow up"),
        (record(Phase.ROLLING), record(Phase.ROLLING, web=Stage.STARTED), "web must not begin before db"),
    ],
)
def test_other_changes_are_forbidden(before: AppRecord, after: AppRecord, complaint: str) -> None:
    assert complaint in forbidden_transition(before, after)


ROLLING = record(Phase.ROLLING)
RETURNING = record(Phase.RETURNING)


@pytest.mark.parametrize(
    ("broken", "complaint"),
    [
        (record(Phase.ROLLING, 1), "with a higher number"),
        (replace(ROLLING, releases=(replace(LIVE, ended=0.0), ROLLING.releases[-1])), "must end before the next"),
        (replace(ROLLING, releases=ROLLING.releases[1:]), "the live release 1 is not kept"),
        (replace(ROLLING, deployment=None), "until it has ended"),
        (replace(ROLLING, deployment=RETURNING.deployment), "exactly if it has failed"),
        (replace(RETURNING, deployment=ROLLING.deployment), "exactly if it has failed"),
        (replace(ROLLING, current=2), "exactly if it has succeeded"),
        (replace(record(None), current=1), "exactly if it has succeeded"),
        (record(Phase.FETCHING, db=Stage.STARTED), "before the release was prepared"),
        (record(Phase.ROLLING, snapshots=("shop.data",)), "before its snapshots"),
        (record(Phase.ROLLING, restores=("copy",)), "before its snapshots and restores"),
        (record(Phase.PRUNING, db=Stage.DONE, web=Stage.UP), "before all its parts are done"),
    ],
)
def test_a_broken_invariant_is_named(broken: AppRecord, complaint: str) -> None:
    assert complaint in broken_by(None, broken)
    assert complaint in broken_by(ROLLING, broken)


def test_a_record_that_was_stored_inconsistent_is_not_blamed_on_its_next_change() -> None:
    stored = replace(ROLLING, releases=ROLLING.releases[1:])
    assert broken_invariant(stored) and not broken_by(stored, replace(stored, keep=5))


def test_a_shorter_history_keeps_the_live_release() -> None:
    """A rollback with data that fails after it has replaced the data leaves an early release live."""
    good = (replace(LIVE, number=number) for number in (1, 2, 3))
    failed = replace(LIVE, number=4, restores=1, failure="it has crashed")
    assert broken_invariant(trimmed(AppRecord((*good, failed), current=1, keep=2))) == ""
