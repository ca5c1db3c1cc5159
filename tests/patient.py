"""A user who does nothing but what ``argosy doctor`` prints, with the README's application."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Callable, Mapping
from pathlib import Path

_README = Path(__file__).parents[1] / "README.md"
#: More pieces of advice than any cluster needs.
_STEPS_MAX = 16
#: The commands of advice that only time can settle: a day of measurements, or the storage's first copies.
_WAITING = ("argosy doctor", "argosy storage status")
_PLACEHOLDER = re.compile(r"\b[A-Z_]{3,}\w*")
_EDIT = re.compile(r"^  Create (\S+) .*:\n((?:    .*\n)+)", re.MULTILINE)


def readme_compose() -> str:
    return re.findall(r"^```yaml\n(.*?)^```", _README.read_text(), re.MULTILINE | re.DOTALL)[0]


def follow(doctor: Callable[[], str], run: Callable[[str], object], folder: Path, own: Mapping[str, str]) -> list[str]:
    """Follow the first advice until none is left, and return its commands.  ``own`` fills in the placeholders."""
    followed: list[str] = []
    while True:
        output = doctor()
        print(output)
        advice = next((block for block in output.split("\n\n")[:-1] if not block.endswith(_WAITING)), "")
        if not advice:
            return followed
        command = advice.splitlines()[-1].strip()
        assert command not in followed and len(followed) < _STEPS_MAX, output
        if edit := _EDIT.search(advice):
            (folder / edit[1]).write_text(textwrap.dedent(edit[2]))
        run(_PLACEHOLDER.sub(lambda placeholder: own[placeholder[0]], command))
        followed.append(command)
