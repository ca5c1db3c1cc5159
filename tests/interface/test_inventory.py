"""The code keeps every line of the inventory, and the inventory has all that the code offers."""

from __future__ import annotations

import re

import pytest

from ..test_tidy import ROOT
from . import inventory, json_output
from .parts import PARTS, offered, recorded
from .tables import sources

#: On one worker, which collects each part once.
pytestmark = pytest.mark.xdist_group("interface")


@pytest.mark.parametrize("part", PARTS)
def test_nothing_has_disappeared_or_changed_incompatibly(part: str) -> None:
    assert recorded(part)
    if broken := inventory.broken(recorded(part), offered(part)):
        pytest.fail(
            "\n".join(["the public interface is broken (docs/reference/interface.md):", *broken]), pytrace=False
        )


@pytest.mark.parametrize("part", PARTS)
def test_every_addition_is_recorded(part: str) -> None:
    if new := sorted(offered(part) - set(recorded(part))):
        pytest.fail("\n".join(["if these are to be public, run `python -m tests.interface`:", *new]), pytrace=False)


def test_the_inventory_is_sorted_and_each_line_belongs_to_a_part() -> None:
    assert inventory.read() == sorted({line for part in PARTS for line in recorded(part)})


def test_the_output_of_every_command_with_json_is_collected() -> None:
    """A new command belongs into ``json_output.SCRIPT``, at a place where its answer is not empty."""
    shown = {re.split(r" \.", line)[0].removeprefix("json ") for line in offered("json") if not line.endswith(" . any")}
    assert json_output.with_json() - shown <= json_output.NOT_RUN.keys()
    assert json_output.NOT_RUN.keys() <= json_output.with_json()


def test_every_path_that_the_gateway_names_is_part_of_a_route() -> None:
    """A new route that no table of the gateway has belongs into ``routes.LISTED``."""
    named = {path for source in sources("argosy/gateway") for path in re.findall(r'(?<!b)"(/[a-z][\w./-]*)"', source)}
    known = "\n".join(offered("routes"))
    assert {path for path in named if path not in known} == set()


def test_the_lines_that_the_manual_quotes_are_in_the_inventory() -> None:
    table = (ROOT / "docs" / "reference" / "interface.md").read_text().partition("| part |")[2].partition("\n\n")[0]
    quoted = {line for row in table.splitlines()[2:] for line in re.findall(r"`(.+?)`", row.split("|")[2])}
    assert quoted
    assert quoted - set(inventory.read()) == set()
