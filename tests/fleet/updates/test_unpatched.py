"""When updates are overdue, and how packages are compared."""

from __future__ import annotations

import pytest

from fleet.records import DistributionState, MachineRecord, Turn
from fleet.troubles.unpatched import overdue_at
from fleet.updates import versions
from fleet.updates.policy import Policy

MONDAY = 1_704_067_200.0  # 1 January 2024


@pytest.mark.parametrize(
    ("windows", "hours"),
    [
        ((), 6),
        (("Tue 03:00 for 2h",), 29),
        (("Sun 23:00 for 2h",), 7 * 24 + 1),  # Only a part of the current window is left.
        (("Sun 03:00 for 2h", "Tue 00:00 for 48h"), 30),
        (("2020-01-01 00:00 for 1h",), 6),
        (("2031-01-01 00:00 for 1h",), 35 * 24),
    ],
)
def test_updates_are_overdue_once_they_have_missed_a_whole_window(windows: tuple[str, ...], hours: int) -> None:
    assert overdue_at(MONDAY, Policy(windows=windows)) == MONDAY + hours * 3600


def test_a_new_version_is_noticed_beyond_the_limit_of_names() -> None:
    pending = {f"package{number:04}": "1" for number in range(1000)}
    turn = Turn(1, allowed=versions.listed(pending))
    assert len(turn.allowed) == versions.PACKAGES_MAX + 1
    assert not versions.untested(DistributionState(packages=versions.listed(pending)), turn)
    assert versions.untested(DistributionState(packages=versions.listed(pending | {"package0999": "2"})), turn)


def test_machines_with_unknown_packages_are_like_no_other() -> None:
    digests = {"m1": "new", "m2": "old", "m3": "old", "m4": "", "m5": ""}
    machines = [
        MachineRecord(name, "", "", {}, "", distribution=DistributionState(digest=digest))
        for name, digest in digests.items()
    ]
    assert versions.alike(machines) == [["m2", "m3"], ["m1"]]
