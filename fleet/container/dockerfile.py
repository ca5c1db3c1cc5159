"""Finds the images that a build needs, so that those of the same project are built first.  Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from itertools import pairwise

from ..images import names

#: The most bytes of a Dockerfile that are searched.
BYTES_MAX = 1024 * 1024
#: How a context of a build names an image.
IMAGE_CONTEXT = "docker-image://"
_VARIABLE = re.compile(r"\$(?:(\w+)|\{(\w+)(?::?([-+])([^}]*))?\})")
_SOURCE = re.compile(r"--(?:mount=(?:\S*,)?)?from=([^,]+)")
_HEREDOC = re.compile(r"\s\d*<<-?\s*([\"']?)([A-Za-z_][\w.-]*)\1")


def needed_images(text: str, arguments: Mapping[str, str], contexts: Iterable[str] = ()) -> set[str]:
    """The canonical names in ``FROM``, ``COPY --from``, ``RUN --mount`` and further contexts, without stages."""
    values = dict(arguments)
    stages = {"scratch"}
    found = {one.removeprefix(IMAGE_CONTEXT) for one in contexts if one.startswith(IMAGE_CONTEXT)}
    for instruction, *written in _instructions(text):
        words = [_expanded(word, values) for word in written]
        operands = [word for word in words if not word.startswith("--")]
        match instruction.upper():
            case "ARG":
                for name, _, default in (word.partition("=") for word in words):
                    values.setdefault(name, default)
            case "FROM":
                found.update(image for image in operands[:1] if image.lower() not in stages)
                stages.update(stage.lower() for stage in operands[2:])
            case "COPY" | "RUN":
                sources = (source[1] for source in map(_SOURCE.match, words) if source)
                found.update(source for source in sources if source.lower() not in stages and not source.isdigit())
    return {names.canonical(image) for image in found if image}


def first_steps(text: str) -> set[str]:
    """How the stages begin.  Builds that have none of these in common share no step in the classic builder's cache.

    A stage without steps, and an unknown Dockerfile, begin with an empty text.
    """
    steps = set[str]()
    for before, (instruction, *words) in pairwise([*_instructions(text), ["FROM"]]):
        if before[0].upper() != "FROM":
            continue
        match kind := instruction.upper():
            case "FROM":
                steps.add("")
            case "ADD" | "COPY":  # The cache knows the sources only by their content.
                steps.add(" ".join([kind, *words[-1:]]))
            case _:
                steps.add(" ".join([kind, *words]))
    return steps or {""}


def _instructions(text: str) -> Iterator[list[str]]:
    """Yield the words of each instruction, without here-documents, whose lines may begin with ``from`` too."""
    kept = "\n".join(line.strip() for line in text.lstrip("\ufeff").splitlines() if line.strip()[:1] not in ("", "#"))
    lines = kept.replace("\\\n", " ").splitlines()
    last = {line: number for number, line in enumerate(lines)}
    ends: list[str] = []
    for number, line in enumerate(lines):
        if ends:
            ends = ends[1:] if line == ends[0] else ends
        elif words := line.split():
            marks = (mark[2] for mark in _HEREDOC.finditer(line))
            ends = [mark for mark in marks if last.get(mark, 0) > number]
            yield words


def _expanded(word: str, values: Mapping[str, str]) -> str:
    def value_of(variable: re.Match[str]) -> str:
        value = values.get(variable[1] or variable[2], "")
        other = variable[4] or ""
        return (value and other) if variable[3] == "+" else (value or other)

    return _VARIABLE.sub(value_of, re.sub("[\"']", "", word))
