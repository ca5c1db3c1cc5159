"""The verdict that follows from probes, and the machines that a halted round blames."""

from __future__ import annotations

import pytest

from argosy_core.rules.records import Turn
from argosy_core.rules.updates import quarantines
from argosy_core.rules.updates.policy import Policy
from argosy_core.rules.updates.probes import Examination, excused
from argosy_core.rules.updates.rounds import Cluster, RebootRound


def test_a_slow_probe_has_until_the_limit_and_an_unknown_one_is_ignored() -> None:
    examination = Examination(["container", "of-a-later-version"], limit_s=20, steady_s=5)
    examination.note({"container": "no answer"}, 20)
    assert examination.pending == ["container"] and not examination.is_overdue
    examination.note({"container": ""}, 50)
    assert not examination.pending and not examination.is_overdue


def test_a_daemon_that_keeps_crashing_never_passes() -> None:
    examination = Examination(["storage"], limit_s=20, steady_s=5)
    for failure in ("", "", "down") * 4:
        examination.note({"storage": failure}, 2)
    assert examination.is_overdue
    examination.excuse(["container"])
    examination.conclude()
    assert examination.verdict == "the storage probe fails: down"


def test_the_ingress_starts_last_and_gets_time_of_its_own() -> None:
    examination = Examination(["ingress", "network"], limit_s=20, steady_s=0)
    examination.note({"network": "no answer"}, 19)
    assert not examination.is_ready_for_ingress
    examination.note({"network": ""}, 2)
    assert examination.is_ready_for_ingress
    examination.add_ingress()
    examination.note({}, 2)
    examination.note({"ingress": "starting"}, 2)
    assert examination.pending == ["ingress"] and not examination.is_overdue


def test_an_ingress_that_was_disabled_meanwhile_holds_nothing_up() -> None:
    examination = Examination(["ingress"], limit_s=20, steady_s=0)
    examination.add_ingress()
    examination.note({}, 30)
    assert not examination.pending and not examination.passed


@pytest.mark.parametrize(
    ("witnesses", "expected"),
    [
        ([], []),
        ([{}], []),
        ([{"network": "no answer"}, {}], ["network"]),
        ([{"network": "no answer"}, {"network": ""}], []),
    ],
)
def test_only_an_unrefuted_failure_without_the_update_excuses(witnesses, expected: list[str]) -> None:
    assert excused(["network"], witnesses) == expected


@pytest.mark.parametrize(
    ("canary", "turn", "expected"),
    [
        ("m1", Turn(0), ["m1"]),
        ("m1", Turn(1, is_installed=True), ["m2"]),
        ("lost", Turn(0), []),
        ("", Turn(1, failure="db does not work on m1", suspects=("m1",), is_installed=True), ["m1"]),
        ("", Turn(1, failure="db does not work on unchanged", suspects=("unchanged",)), []),
        ("", Turn(1, failure="an image is missing", is_installed=True), []),
        ("", Turn(1, is_installed=True), ["m2"]),
        ("", Turn(1), []),
    ],
)
def test_a_halt_blames_only_live_machines_that_were_changed(canary: str, turn: Turn, expected: list[str]) -> None:
    rebooted = Turn(1, boot_id="earlier")
    turns = {"m1": rebooted, "lost": rebooted, "unchanged": Turn(1), "m2": turn}
    cluster = Cluster({}, {"m1", "m2", "unchanged"}, turns, Policy(), 0.0)
    halted = RebootRound(1, ("m2",), canary=canary, failure="it has failed")
    assert list(quarantines.after_halt(halted, cluster)) == expected


def test_many_packages_leave_room_for_the_failure_in_an_alert() -> None:
    packages = tuple(f"library{number:02} 1.2.3-4+deb13u1" for number in range(40))
    update = quarantines.update_of(Turn(7, installs=True, packages=packages))
    assert update.endswith("library09 1.2.3-4+deb13u1 and 30 more)")
