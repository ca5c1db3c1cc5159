"""Three members with TLS keep etcd's guarantees for calls and watches under each fault.

``ARGOSY_TEST_ETCD`` names another program, such as a real etcd, to validate the checks themselves.
"""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest

from ...conformance.environment import etcd_under_test
from ...histories.check import assert_correct
from ..member_faults import FAULTS, inject
from ..members import Machines, Members
from .workload import Workload


@pytest.fixture(scope="module")
def members(etcd_machines: Machines) -> Iterator[Members]:
    """Snapshots are frequent, so that a member that falls behind catches up by one.  etcd 3.5 lacks one of the flags."""
    command = ["env", "ETCD_SNAPSHOT_CATCHUP_ENTRIES=5", etcd_under_test(), "--snapshot-count=25"]
    with Members(etcd_machines, "faults", command).running() as made:
        yield made


@pytest.mark.parametrize("fault", FAULTS)
def test_calls_and_watches_keep_their_guarantees(members: Members, fault: str) -> None:
    with Workload(members).running() as workload:
        workload.await_writes(20)
        inject(fault, members, workload)
    assert_correct(workload.history)
    members.assert_unbroken()
    if fault == "follower killed" and "ARGOSY_TEST_ETCD" not in os.environ:
        assert any("installed the leader's snapshot" in program.log() for program in members.programs.values())
