"""The inventory: one sorted line for each part of the public interface.

A line is ``KIND NAME...``, and may end in a signature.  The code keeps a line if it offers the same line, or the same
name with a signature that accepts every call of the recorded one.  In the path of a JSON key, ``*`` stands for any key,
and the type ``any`` for any value, so that an answer may get a more precise type.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path

from .signatures import accepts

INVENTORY = Path(__file__).with_name("inventory.txt")
HEADER = """\
# Argosy's public interface; docs/reference/interface.md explains the lines.
# `python -m tests.interface` adds what the code offers besides.
# Change or delete a released line only with an upgrade step in the changelog.
"""


def read(path: Path = INVENTORY) -> list[str]:
    """The lines of a file, without comments."""
    return [line for line in path.read_text().splitlines() if line and not line.startswith("#")]


def add(offered: Iterable[str], path: Path = INVENTORY) -> list[str]:
    """Add the lines that the file lacks, and return them.  No line is ever removed."""
    recorded = set(read(path))
    new = sorted(set(offered) - recorded)
    path.write_text(HEADER + "".join(f"{line}\n" for line in sorted({*recorded, *new})))
    return new


def broken(recorded: Iterable[str], offered: Iterable[str]) -> list[str]:
    """The recorded lines that the code does not keep, each with what became of it."""
    signatures = dict(map(_split, offered))
    found = []
    for line in recorded:
        name, promised = _split(line)
        current = signatures.get(name)
        if current is None:
            if not _is_refined(name, signatures):
                found.append(f"{line}: is gone")
        elif promised and promised != current and not (current and accepts(current, promised)):
            found.append(f"{line}: became {current or 'something without a signature'}")
    return found


def _is_refined(line: str, offered: Iterable[str]) -> bool:
    """Whether a line about a JSON key has ``*`` or ``any`` where an offered one is more precise."""
    if not line.startswith(("answer ", "argument ", "json ")):
        return False
    pattern = re.escape(line.removesuffix(" any")).replace(r"\*", r"[^ .\[]+")
    refined = re.compile(pattern + (r"[ .\[].*" if line.endswith(" any") else ""))
    return any(map(refined.fullmatch, offered))


def _split(line: str) -> tuple[str, str]:
    name, parenthesis, rest = line.partition(" (")
    return name, f"({rest}" if parenthesis else ""
