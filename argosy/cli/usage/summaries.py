"""The names and summaries of all commands, which the help and the shell's completion list without importing them.

``make reference`` writes ``summaries.tsv`` from the commands, and ``tests/test_manual.py`` fails when it is outdated.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

#: Each line has a command's full name, without that of the program, and its summary.
FILE = Path(__file__).with_name("summaries.tsv")


def commands_of(group: Sequence[str]) -> dict[str, str]:
    """Return the summary of each visible command of a group, by its name. Other words than a group's have none."""
    found = {}
    for line in FILE.read_text(encoding="utf-8").splitlines():
        full_name, _, summary = line.partition("\t")
        *parents, name = full_name.split()
        if parents == list(group):
            found[name] = summary
    return found
