"""Which failures a second run may decide."""

from __future__ import annotations

import json

import pytest

from .again import REPEATED_MAX, failed_tests, repeatable


def test_names_lose_the_group_of_their_worker() -> None:
    text = json.dumps(
        {
            "tests/real/units/test_deploy.py::test_ranges[a@1]@test_deploy.py": True,
            "tests/real/api/v3/test_watch.py::test_progress@package_v3": True,
            "tests/real/faults/test_kill.py": True,
        }
    )
    assert failed_tests(text) == [
        "tests/real/units/test_deploy.py::test_ranges[a@1]",
        "tests/real/api/v3/test_watch.py::test_progress",
        "tests/real/faults/test_kill.py",
    ]


@pytest.mark.parametrize(
    ("names", "accepted"),
    [
        (["tests/real/units/test_deploy.py::test_ranges"], True),
        (["tests/conformance/test_systemd.py::test_the_same[x]", "tests/deploy/test_prometheus.py::test_rules"], True),
        ([], False),
        (["tests/brain/test_store.py::test_put"], False),
        (["tests/real/units/test_deploy.py::test_ranges", "tests/sim/store/test_seeds.py::test_three_peers[1]"], False),
        (["tests/real/units/test_deploy.py"], False),
        ([f"tests/real/units/test_deploy.py::test_{number}" for number in range(REPEATED_MAX + 1)], False),
    ],
)
def test_only_a_few_tests_with_real_processes_are_repeated(names: list[str], accepted: bool) -> None:
    """Nothing that only computes, no file that could not be read, no landslide."""
    assert repeatable(names) is accepted
