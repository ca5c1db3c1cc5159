"""Five everyday stories print exactly ``pipe.txt`` and ``terminal.txt``."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from .desk import Desk, open_desk


def lines_beside_warnings(output: str) -> int:
    return sum("warning: " not in line for line in output.splitlines())


def first_deployment(desk: Desk) -> None:
    desk.run("app deploy . --route web=shop.test")
    desk.run("app deploy .")


def new_tag(desk: Desk) -> None:
    desk.edit("app:1", "app:2")
    assert lines_beside_warnings(desk.run("app deploy .")) <= 10


def broken_release(desk: Desk) -> None:
    desk.edit("app:2", "app:3-crashes")
    desk.run("app deploy .", status=1)


def rehearsed_tag(desk: Desk) -> None:
    desk.edit("app:3-crashes", "app:3")
    assert lines_beside_warnings(desk.run("app deploy . --rehearse")) <= 20


def new_variables_and_their_rollback(desk: Desk) -> None:
    desk.edit("THEME: light, DB_PASSWORD: first-password", "THEME: dark, DB_PASSWORD: second-password, DEBUG: verbose")
    desk.run("app deploy .")
    desk.run("app rollback shop")


@pytest.mark.parametrize("medium", ["pipe", "terminal"])
def test_the_whole_output_of_everyday_stories(tmp_path: Path, medium: str) -> None:
    with open_desk(tmp_path, has_terminal=medium == "terminal") as desk:
        for story in (first_deployment, new_tag, broken_release, rehearsed_tag, new_variables_and_their_rollback):
            desk.transcript += f"\n# {story.__name__.replace('_', ' ')}\n"
            story(desk)
    printed = tmp_path / f"{medium}.txt"
    printed.write_text(re.sub(r"\b[\d.]+ s\b", "N s", desk.transcript.lstrip()))
    expected = Path(__file__).with_name(printed.name)
    assert printed.read_text() == expected.read_text(), f"if the change is intended, copy {printed} to {expected}"
