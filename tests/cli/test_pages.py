"""Commands that the pages name exist, with their options; ``tests/real/install/test_docs.py`` runs the ``console`` blocks."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import click
import pytest

from cli.main import cli

from ..manual import PAGES, ROOT


def unknown(text: str) -> str:
    """The first word of a command line that Argosy does not know; empty if there is none."""
    command: click.Command = cli
    known = {option for parameter in cli.params for option in parameter.opts}
    for word in shlex.split(text)[1:]:
        if word == "--":
            break
        option = word.partition("=")[0]
        if option.startswith("-") and option not in known | {"--help"}:
            return word
        if isinstance(command, click.Group) and not word.startswith("-"):
            below = command.get_command(click.Context(command), word)
            if below is None:
                return word
            command = below
            known |= {option for parameter in command.params for option in parameter.opts}
    return ""


@pytest.mark.parametrize("page", [*PAGES, ROOT / "deploy" / "README.md"], ids=lambda page: str(page.relative_to(ROOT)))
def test_commands_in_sentences_exist(page: Path) -> None:
    named = re.findall(r"`(argosy [^`]+)`", page.read_text())
    named += re.findall(r"^    (argosy [^#\n]+)", page.read_text(), re.MULTILINE)
    wrong = {text: word for text in named if (word := unknown(" ".join(text.split())))}
    assert not wrong


def test_a_command_that_does_not_exist_is_found() -> None:
    assert unknown("argosy unit begin x") == "begin"
    assert unknown("argosy unit start x --nonsense") == "--nonsense"
    assert unknown("argosy unit exec x -- ls --nonsense") == ""
