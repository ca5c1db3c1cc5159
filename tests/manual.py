"""The pages of the manual whose commands are checked, and the parser for those commands."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
#: The README and the hand-written pages; a generated page begins with a comment.
PAGES = [
    page
    for page in (ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md")))
    if page.parent.name != "decisions" and not page.read_text().startswith("<!--")
]
#: The machine of the prompt ``$``.
READER = "reader"


@dataclass(frozen=True)
class Command:
    """One command of a page."""

    line: int
    machine: str
    text: str
    #: The test file that the line ``<!-- tested by PATH -->`` above its block names.
    tested_by: str = ""

    @property
    def status(self) -> int:
        """The exit status that its comment announces, or 0."""
        announced = re.search(r"# .*exits with (\d+)", self.text)
        return int(announced[1]) if announced else 0

    @property
    def stays_open(self) -> bool:
        """Whether the command runs until it is interrupted."""
        return "until Ctrl-C" in self.text or "in another terminal" in self.text or self.text.startswith("argosy start")


def commands(page: Path) -> list[Command]:
    """The commands of a page, in order; what they print is left out."""
    found: list[Command] = []
    kind, tested_by, lines = "", "", enumerate(page.read_text().splitlines(), 1)
    for number, line in lines:
        if named := re.fullmatch(r"<!-- tested by (\S+) -->", line.strip()):
            tested_by = named[1]
        if line.strip().startswith("```"):
            tested_by = "" if kind else tested_by
            kind = "" if kind else line.strip()[3:] or "text"
            continue
        prompt = re.match(r"([a-z]*)[$#] (.*)", line) if kind == "console" else None
        if kind != "sh" and prompt is None:
            continue
        machine, text = (prompt[1], prompt[2]) if prompt is not None else ("", line)
        while text.endswith("\\"):
            text = text[:-1] + next(lines)[1].strip()
        found.append(Command(number, machine or READER, text, tested_by))
    return found
