"""Which hosts have an earlier version."""

from __future__ import annotations

import tomllib

import pytest

from argosy_core.rules.records import MachineRecord
from argosy_core.rules.version import FEATURES, VERSION, Feature, Scope, is_older, lacking, require, sort_key
from kernel.errors import Failed

from ...test_tidy import ROOT


def test_versions_are_compared_by_numbers() -> None:
    assert is_older("0.9.0", "0.10.0")
    assert not is_older("0.10.0", "0.9.0")
    assert not is_older("0.2.0", "0.2.0")


def test_versions_and_names_of_releases_are_sorted_by_numbers() -> None:
    assert sorted(["1.0", "0.10.0", "nightly", "0.9.0", ""], key=sort_key) == ["", "nightly", "0.9.0", "0.10.0", "1.0"]


def test_the_package_has_the_version_that_hosts_report() -> None:
    assert tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"] == VERSION


def machine(name: str, role: str, version: str) -> MachineRecord:
    return MachineRecord(name, "", "", {}, "", role=role, argosy=version)


@pytest.mark.parametrize(
    ("scope", "names"),
    [(Scope.ALL, "a1 a2 m1"), (Scope.VOTERS, "m1"), (Scope.CONCERNED, "a2"), (Scope.VOTERS_AND_CONCERNED, "a2 m1")],
)
def test_a_feature_waits_for_the_machines_in_its_scope(scope: Scope, names: str) -> None:
    machines = [machine("m1", "voter", "0.9.0"), machine("m2", "voter", "0.10.0")]
    machines += [machine("a1", "agent", "0.9.0"), machine("a2", "agent", "0.9.0")]
    concerned = ["a2", "m2"] if "concerned" in scope.value else []
    assert lacking(Feature("0.10.0", scope), machines, concerned) == names.split()


def test_a_refusal_names_the_first_machines_and_this_version_has_every_feature() -> None:
    with pytest.raises(Failed, match=r"storage needs Argosy 0.4.0 on every machine; upgrade a00, .*a09 and 2 more"):
        require(
            Feature("0.4.0", Scope.ALL, "paper storage"),
            [machine(f"a{number:02}", "agent", "0.3.0") for number in range(12)],
        )
    assert not any(lacking(feature, [machine("m1", "voter", VERSION)], ["m1"]) for feature in FEATURES)
