"""When updates are overdue, and how packages are compared."""

from __future__ import annotations

import pytest

from argosy_core.rules.records import DistributionState, MachineRecord
from argosy_core.rules.updates import versions
from argosy_core.rules.updates.backlog import VERSIONS_MAX, after_search, late_at, oldest, overdue_at
from argosy_core.rules.updates.policy import Policy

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


@pytest.mark.parametrize(
    ("windows", "soak_h", "hours"),
    [
        ((), 0, 6),
        ((), 24, 54),  # The canary may have just begun another soak.
        (("Sat 03:00 for 3h",), 0.5, 5 * 24 + 6.5),
        (("Sat 03:00 for 3h",), 24, 12 * 24 + 6),
        (("Sun 03:00 for 3h",), 24, 13 * 24 + 6),
        (("Sat 03:00 for 3h",), 8 * 24, 26 * 24 + 6),
    ],
)
def test_a_machine_is_late_after_the_first_window_that_follows_the_soak(windows, soak_h: float, hours: float) -> None:
    assert late_at(MONDAY, Policy(windows=windows, soak=soak_h * 3600)) == MONDAY + hours * 3600


def test_a_superseded_version_keeps_its_age_until_it_or_a_newer_one_is_installed() -> None:
    backlog = {}
    for version in range(1, 40):
        backlog = after_search(backlog, {"linux": str(version)}, {"linux": "0"}, now=version)
    assert oldest(backlog) == (1, "linux")
    assert len(backlog["linux"]) == VERSIONS_MAX
    assert oldest(after_search(backlog, {"linux": "39"}, {"linux": "37"}, now=50)) == (38, "linux")
    assert oldest(after_search(backlog, {}, {"linux": "39"}, now=50)) == (0, "")


def test_a_new_version_is_noticed_beyond_the_limit_of_names() -> None:
    pending = {f"package{number:04}": "1" for number in range(1000)}
    allowed = versions.listed(pending)
    assert len(allowed) == versions.PACKAGES_MAX + 1
    assert versions.select(pending, pending.items(), allowed) == pending
    pending["package0999"] = "2"
    assert len(versions.select(pending, pending.items(), allowed)) == versions.PACKAGES_MAX


def test_machines_with_unknown_packages_are_like_no_other() -> None:
    digests = {"m1": "new", "m2": "old", "m3": "old", "m4": "", "m5": ""}
    machines = [
        MachineRecord(name, "", "", {}, "", distribution=DistributionState(digest=digest))
        for name, digest in digests.items()
    ]
    assert versions.alike(machines) == [["m2", "m3"], ["m1"]]
