"""The rules for when a unit starts its stopped container again."""

from __future__ import annotations

import pytest

from argosy_core.rules.container import kept
from argosy_core.rules.container.kept import FAILED_STARTS_MAX, Keeping, Kept
from argosy_core.rules.records import Run
from argosy_core.rules.service_types import Exit
from argosy_core.rules.unitfile import dialect, parser, secrets
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.workloads import NOT_CREATED

SERVICE = "[Container]\nImage=r.example/app:1\nPidsLimit=100\n[X-Argosy]\nApplication=shop\n"
FAILED_START = Run(100.0, 101.0, "exit-code", "1")


def load(text: str = SERVICE) -> UnitSpec:
    return parser.load("shop-web.service", dialect.marked(text))[0]


def test_only_the_services_of_compose_files_keep_their_containers() -> None:
    assert kept.is_kept(load())
    assert not kept.is_kept(load(f"{SERVICE}[Service]\nType=oneshot\n"))
    assert not kept.is_kept(load(SERVICE.replace("Application=shop\n", "")))


@pytest.mark.parametrize(
    ("runs", "is_replaced"),
    [
        ([], False),
        ([FAILED_START] * (FAILED_STARTS_MAX - 1), False),
        ([FAILED_START] * FAILED_STARTS_MAX, True),
        ([FAILED_START] * FAILED_STARTS_MAX + [Run(100.0, 101.0, "success", "0")], False),
        ([Run(100.0, 700.0, "exit-code", "1")] * FAILED_STARTS_MAX, False),
        ([Run(100.0, 101.0, "signal", "KILL")] * FAILED_STARTS_MAX, False),
        ([Run(100.0, 101.0, "exit-code", str(Exit(NOT_CREATED)))] * FAILED_STARTS_MAX, False),
        ([Run(100.0, 700.0, "unhealthy", "0")], True),
        ([Run(100.0, 700.0, "unhealthy", "0"), FAILED_START], False),
    ],
)
def test_healing_and_repeated_failed_starts_replace_a_container(runs: list[Run], is_replaced: bool) -> None:
    wanted = kept.keeping(load(), {}, runs)
    assert bool(kept.why_not(Kept("c", "h", 7), wanted, "h", 7)) == is_replaced


@pytest.mark.parametrize(
    ("began", "runs", "is_suspect"),
    [
        (50.0, [FAILED_START], True),
        (50.0, [Run(50.0, 99.0, "exit-code", "1"), FAILED_START], True),
        (50.0, [Run(100.0, 700.0, "exit-code", "1")], False),
        (100.0, [FAILED_START, Run(102.0, 103.0, "exit-code", "1")], False),
        (102.0, [FAILED_START, Run(102.0, 103.0, "exit-code", "1")], False),
    ],
)
def test_a_container_is_suspect_only_if_it_is_older_than_the_failed_starts(
    began: float, runs: list[Run], is_suspect: bool
) -> None:
    assert kept.may_prevent_start(Kept("c", "h", 7, began=began), runs) == is_suspect


def test_a_changed_secret_replaces_a_container_and_a_registry_login_does_not() -> None:
    container = Kept("c", "h", 7, secrets=kept.keeping(load(), {"password": b"1"}, ()).secrets)
    with_login = kept.keeping(load(), {"password": b"1", secrets.login_of("r.example"): b"new"}, ())
    assert kept.why_not(container, with_login, "h", 7) == ""
    assert "secrets" in kept.why_not(container, kept.keeping(load(), {"password": b"2"}, ()), "h", 7)


def test_a_new_token_counts_only_for_a_unit_with_keys() -> None:
    present = ["INVOCATION_ID=1", "ARGOSY_TOKEN=1", "A=1", "OF_IMAGE=1"]
    needed = ["INVOCATION_ID=2", "ARGOSY_TOKEN=2", "A=1"]
    with_keys = kept.keeping(load(f"{SERVICE}Keys=/config/ read\n"), {}, ())
    assert kept.changed_variable(present, needed, kept.keeping(load(), {}, ())) == ""
    assert kept.changed_variable(present, needed, with_keys) == "ARGOSY_TOKEN"
    assert kept.changed_variable(present, ["A=2"], Keeping()) == "A"
