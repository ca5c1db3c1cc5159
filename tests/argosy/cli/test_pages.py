"""Commands that the pages name exist, with their options; ``tests/real/install/test_docs.py`` runs the ``console`` blocks."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import click
import pytest

from argosy.cli.main import cli

from ...manual import PAGES, ROOT, commands

#: Programs that pages run with ``app exec`` or ``app run``; the options that follow are theirs.
PROGRAMS = {"pg_dump", "pgbackrest", "psql", "python3"}


def unknown(text: str) -> str:
    """The first word of a command line that Argosy does not know; empty if there is none."""
    command: click.Command = cli
    known = {option for parameter in cli.params for option in parameter.opts}
    words = shlex.split(text)[1:]
    if words[:1] == ["--context"]:
        words = words[2:]  # Its value is a file, not a command.
    for word in words:
        if word == "--" or (words[0] == "app" and word in PROGRAMS):
            break
        option = word.partition("=")[0]
        if option.startswith("-") and option not in known | {"--help", "-"}:
            return word
        if isinstance(command, click.Group) and not word.startswith("-"):
            below = command.get_command(click.Context(command), word)
            if below is None:
                return word
            command = below
            known |= {option for parameter in command.params for option in parameter.opts}
    return ""


@pytest.mark.parametrize("page", [*PAGES, ROOT / "deploy" / "README.md"], ids=lambda page: str(page.relative_to(ROOT)))
def test_the_commands_of_a_page_exist(page: Path) -> None:
    pipelines = re.findall(r"`(argosy [^`]+)`", page.read_text())
    named = [text for pipeline in pipelines for text in re.split(r" \| (?=argosy )", pipeline)]
    named += re.findall(r"^    (argosy [^#\n]+)", page.read_text(), re.MULTILINE)
    lines = (command.text for command in commands(page) if command.text.startswith("argosy "))
    named += (re.split(r" (?:[#|<>]|&&) ", line)[0] for line in lines)
    wrong = {text: word for text in named if (word := unknown(" ".join(text.split())))}
    assert not wrong


def test_a_command_that_does_not_exist_is_found() -> None:
    assert unknown("argosy unit begin x") == "begin"
    assert unknown("argosy unit start x --nonsense") == "--nonsense"
    assert unknown("argosy unit exec x -- ls --nonsense") == ""


def untested(text: str) -> list[str]:
    """The ``argosy`` commands in blocks that no test reads: indented ones, and those of other languages."""
    tested = r"^(?:```(?:console|sh)|<!-- tested by \S+ -->\n```\w*)\n.*?^```"
    rest = re.sub(tested, "", text, flags=re.M | re.S)
    return re.findall(r"^\s*(?:[a-z]*[$#] )?(?:sudo )?(argosy [a-z-].*)", rest, re.M)


def test_every_command_is_in_a_block_that_tests_read() -> None:
    for_users = (page for page in PAGES if page.parent.name != "internals")  # their diagrams contain commands
    found = {page.name: lines for page in for_users if (lines := untested(page.read_text()))}
    assert not found, "use a console block; see 'Writing the manual' in CONTRIBUTING.md"


def test_a_command_outside_those_blocks_is_found() -> None:
    page = "    argosy top\n\n```text\n$ argosy doctor\n```\n\n```console\n$ argosy events\n```\n"
    assert untested(page) == ["argosy top", "argosy doctor"]


def test_the_tests_that_blocks_name_exist() -> None:
    named = {command.tested_by for page in PAGES for command in commands(page)} - {""}
    assert named and not [path for path in named if not (ROOT / path).is_file()]
