"""A deployment says for how long visitors were refused, or had to wait."""

from __future__ import annotations

import re

import pytest

from argosy_core.rules.ingress.proxy import HOLD_S

from .desk import open_desk


@pytest.fixture
def desk(tmp_path):
    """A site with a volume, so that its old container stops first."""
    with open_desk(tmp_path) as made:
        made.edit("    depends_on: [db]\n", '    volumes: ["files:/files"]\n')
        made.edit("\nvolumes:\n", "\nvolumes:\n  files:\n")
        assert "visitors" not in made.run("app deploy . --route web=shop.test")
        yield made


def start_slowly(desk, seconds: float) -> None:
    """Let the next container of the site open its port only after a while."""
    world = desk.site.world
    opens_at = []

    def listens(unit: str, port: int) -> bool:
        opens_at.append(world.now + seconds)
        return world.now >= opens_at[0]

    world.machines["m1"].place.listens = listens


def test_a_failed_release_says_for_how_long_visitors_were_refused(desk):
    start_slowly(desk, 55)  # The restored version is slow, too.
    desk.edit("app:1\n    restart: always\n    ports", "app:3-crashes\n    restart: always\n    ports")
    *_, cost, last = desk.run("app deploy .", status=1).splitlines()
    refusal, option = cost.split("; ")
    assert re.fullmatch(
        r"warning: visitors of shop.test were refused for 5\d s, and had to wait for up to \d+ s", refusal
    )
    assert "hold=" in option
    assert "rolled back" in last


def test_a_good_release_says_for_how_long_visitors_have_waited(desk):
    start_slowly(desk, 20)
    desk.edit("THEME: light", "THEME: dark")
    *_, cost, last = desk.run("app deploy .").splitlines()
    assert re.fullmatch(r"note: visitors of shop.test had to wait for up to 2[12] s", cost) and "is live" in last
    desk.edit("  worker:\n", "  worker:\n    init: true\n")
    assert desk.json("app deploy .")["interruptions"] == []


def test_an_operator_learns_of_a_wait_that_was_too_long(desk):
    start_slowly(desk, 55)
    desk.edit("THEME: light", "THEME: dark")
    with desk.site.as_operator():
        [found] = desk.json("app deploy .")["interruptions"]
    assert (found["route"], found["waited_s"]) == ("shop.test", HOLD_S) and 55 <= found["refused_s"] < 58


def test_a_maintenance_window_is_no_interruption(desk):
    desk.run("app maintenance on shop")
    start_slowly(desk, 55)
    desk.edit("THEME: light", "THEME: dark")
    assert desk.json("app deploy .")["interruptions"] == []
