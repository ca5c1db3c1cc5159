"""Every combination of an operation, a site and a condition ends in one of the accepted outcomes."""

from __future__ import annotations

import pytest

from .cluster import HOME
from .known import CASES
from .operations import OPERATIONS
from .outcomes import Judge
from .sites import APP
from .table import TABLE, covering
from .trial import open_trial

_SELECTED = covering(CASES.values())
_FURTHER = pytest.mark.thorough("Each pair of its values occurs in a combination that runs before each merge.")


def _parameter(name, is_selected):
    return pytest.param(name, marks=[] if is_selected else [_FURTHER])


def _is_shortened(name):
    """Return whether the merge check leaves out the long time after a move, which takes most of a test's time."""
    return name in _SELECTED and name not in CASES.values() and TABLE[name].may_fail_to_move


def _require_outcome(name, folder, is_brief=False):
    with open_trial(TABLE[name], folder) as trial:
        violations = Judge(trial, trial.carry_out(is_brief)).violations()
        assert not violations, "\n".join([*map(str, violations), trial.describe()])


@pytest.mark.parametrize("name", [_parameter(name, name in _SELECTED and not _is_shortened(name)) for name in TABLE])
def test_combination(name, tmp_path):
    _require_outcome(name, tmp_path)


@pytest.mark.parametrize("name", [_parameter(name, True) for name in TABLE if _is_shortened(name)])
def test_the_first_minutes_of_a_combination(name, tmp_path):
    _require_outcome(name, tmp_path, is_brief=True)


def _past_deadline(operation):
    """Return a combination in which the operation cannot finish, or else the one without a fault."""
    names = (f"{operation.name}-readme-{condition}" for condition in ("never_listens", "no_fault"))
    name = next(name for name in names if name in TABLE)
    return _parameter(name, operation.name in ("release", "drain"))


@pytest.mark.parametrize("name", [_past_deadline(operation) for operation in OPERATIONS])
def test_an_operation_passes_its_deadline(name, tmp_path):
    """Nobody reacts for two hours. Only the deadline of a person's drain may stop the site, and the status says so."""
    with open_trial(TABLE[name], tmp_path) as trial:
        operation = trial.case.operation
        trial.begin()
        operation.run(trial)
        trial.world.run(30)
        trial.cluster.skip(2 * 3600)
        trial.world.run(90)
        if operation.name == "drain":
            assert not trial.works()
            assert "nothing listens at port 80" in trial.command("app", "status", APP).output
            trial.command("machine", "undrain", HOME).require_success()
        else:
            operation.give_up(trial)
        trial.wait_until(trial.works, 60)
        assert trial.works() and not trial.programs.damage, "\n".join([*trial.programs.damage, trial.describe()])


def test_the_merge_check_has_every_pair_of_values():
    assert set().union(*(TABLE[name].pairs for name in _SELECTED)) == set().union(
        *(one.pairs for one in TABLE.values())
    )
