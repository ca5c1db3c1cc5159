"""Machines whose system differs from that of the majority."""

from __future__ import annotations

from argosy_core.rules.records import MachineRecord
from argosy_core.rules.records.updates import Drift
from argosy_core.rules.updates.drift import find


def machine(name: str, version: str, system: str = "", damaged: bool = False) -> MachineRecord:
    return MachineRecord(name, "", "", {}, version, system=system * 64, system_damaged=damaged)


def test_the_hash_decides_where_there_is_one() -> None:
    machines = [machine("m1", "2", "b"), machine("m2", "2", "a"), machine("m3", "0.2.0", "a")]
    assert find(machines) == [Drift("m1", "runs 2 (bbbbbbbb) instead of 2 (aaaaaaaa)")]


def test_machines_without_an_image_are_compared_by_version() -> None:
    assert find([]) == find([machine("m1", "1"), machine("m2", "1")]) == []
    assert find([machine("m2", "2"), machine("m1", "1")]) == [Drift("m2", "runs 2 instead of 1")]


def test_a_damaged_system_is_named_even_with_the_right_hash() -> None:
    assert [found.machine for found in find([machine("m1", "1", "a", damaged=True), machine("m2", "1", "a")])] == ["m1"]
