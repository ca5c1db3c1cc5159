"""Turns what a program has printed into one readable line, for the reason of a failure."""

from __future__ import annotations

import re

#: The sequences with which programs set colors, move the cursor, and mark titles and links.
#: ``argosy/gateway/page/parts/logs.js`` removes the same ones.
_TERMINAL_CODES = re.compile(r"\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b\n]*(?:\x07|\x1b\\)|[()][0-~])")
#: How Node.js, Python and Java begin the line that names an exception.
_EXCEPTION = re.compile(r"[\w.]*(?:Error|Exception)\b")


def as_shown(output: str) -> str:
    """Return an output without its terminal codes, and without the carriage return that ends a terminal's lines."""
    return _TERMINAL_CODES.sub("", output).replace("\r\n", "\n").removesuffix("\r")


def joined(output: str) -> str:
    """Return all words of an output on one line, without terminal codes and other unprintable characters."""
    text = as_shown(output)
    if not text.isprintable():
        text = "".join(character if character.isprintable() else " " for character in text)
    return " ".join(text.split())


def last_line(output: str) -> str:
    """Return the last line of an output that has a letter or a digit, since that is where programs name their error.

    A carriage return ends a line too, as in a progress meter. A closing bracket or a ruler explains nothing.
    A line that names an exception comes first, because Node.js and Java print their stack after it.
    """
    lines = [joined(line) for line in reversed(output.splitlines())]
    for line in (*filter(_EXCEPTION.match, lines), *lines):
        if any(character.isalnum() for character in line):
            return line
    return joined(output)
