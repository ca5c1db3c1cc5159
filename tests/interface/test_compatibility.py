"""Which changes the inventory takes for compatible, and that adding to it removes nothing."""

from __future__ import annotations

from pathlib import Path

import pytest

from . import inventory
from .signatures import accepts, parse, render


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("(a)", "(a, b=1)"),
        ("(a)", "(a=1)"),
        ("(a, /)", "(renamed, /, *more)"),
        ("(a, /, *more)", "(*a)"),
        ("(a, *, b)", "(a, b)"),
        ("(*, b, c=1)", "(*, a=0, b, c=1)"),
        ("(a=...)", "(a=5)"),
        ("(*args, **kwargs)", "(*rest, **options)"),
    ],
)
def test_a_signature_may_grow(old: str, new: str) -> None:
    assert accepts(new, old)
    assert render(parse(new)) == new


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("(a, b=1)", "(a)"),
        ("(a)", "(a, b)"),
        ("(a)", "(a, *, b)"),
        ("(a)", "(renamed)"),
        ("(a, b)", "(b, a)"),
        ("(a, c=1)", "(a, b=1, c=1)"),
        ("(a=1)", "(a)"),
        ("(a=1)", "(a=2)"),
        ("(a)", "(*, a)"),
        ("(a)", "(a, /)"),
        ("(a)", "(*a)"),
        ("(a, /, *more)", "(a, /)"),
        ("(*, a=1)", "(*, b=1)"),
    ],
)
def test_a_signature_that_refuses_an_old_call_or_changes_its_meaning_is_a_break(old: str, new: str) -> None:
    assert inventory.broken([f"python m:f function {old}"], [f"python m:f function {new}"]) == [
        f"python m:f function {old}: became {new}"
    ]


@pytest.mark.parametrize(
    ("old", "new", "is_kept"),
    [
        ("json top .units any", "json top .units[].unit string", True),
        ("json top .units any", "json top .units_total number", False),
        ("answer version .* string", "answer version .version string", True),
        ("answer version .* string", "answer version .version integer", False),
        ("json kv get .lease number", "json kv get .lease string", False),
        ("flag argosy up --detach", "flag argosy up --detach VALUE", False),
        ("python m:f function ()", "python m:f async function ()", False),
    ],
)
def test_only_a_more_precise_type_replaces_a_line(old: str, new: str, is_kept: bool) -> None:
    assert inventory.broken([old], [new]) == ([] if is_kept else [f"{old}: is gone"])


def test_adding_keeps_every_line(tmp_path: Path) -> None:
    file = tmp_path / "inventory.txt"
    file.write_text("verb b (*, x)\nverb c ()\n")
    assert inventory.add(["verb b (*, x, y=0)", "verb a ()"], file) == ["verb a ()", "verb b (*, x, y=0)"]
    assert inventory.read(file) == ["verb a ()", "verb b (*, x)", "verb b (*, x, y=0)", "verb c ()"]
