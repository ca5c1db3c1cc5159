"""The workload brings out planted defects, and the checks name the guarantee that each one breaks."""

from __future__ import annotations

import sys
from collections.abc import Callable

import pytest

from ...histories.check import violations
from ...histories.records import Guarantee
from ..booted import ROOT
from ..member_faults import inject
from ..members import Machines, Members
from . import mutants
from .workload import Workload

OF_WATCHES = {
    mutants.reversed_history: Guarantee.ORDERED,
    mutants.repeated_event: Guarantee.UNIQUE,
    mutants.dropped_event: Guarantee.RELIABLE,
    mutants.split_revision: Guarantee.ATOMIC,
    mutants.late_start: Guarantee.RESUMABLE,
    mutants.early_progress: Guarantee.BOOKMARKABLE,
}
HISTORIES_MAX = 20


def assert_found(
    machines: Machines, mutant: Callable[[], None], size: int, expected: set[Guarantee], fault: str = ""
) -> None:
    command = ["env", f"PYTHONPATH={ROOT}", sys.executable, "-m", mutants.__name__, mutant.__name__]
    found: set[Guarantee] = set()
    with Members(machines, mutant.__name__, command, size).running() as members:
        for _ in range(HISTORIES_MAX):
            with Workload(members).running() as workload:
                workload.await_writes(20 if fault else 60)
                if fault:
                    inject(fault, members, workload)
            found |= {violation.guarantee for violation in violations(workload.history)}
            if found >= expected:
                return
    pytest.fail(f"{HISTORIES_MAX} histories broke only {found}")


@pytest.mark.parametrize("mutant", OF_WATCHES)
def test_a_defect_of_watches_is_found(etcd_machines: Machines, mutant: Callable[[], None]) -> None:
    assert_found(etcd_machines, mutant, 1, {OF_WATCHES[mutant]})


def test_stale_reads_are_found_with_and_without_revisions(etcd_machines: Machines) -> None:
    expected = {Guarantee.REAL_TIME, Guarantee.LINEARIZABLE}
    assert_found(etcd_machines, mutants.local_read, 3, expected, "follower isolated")
