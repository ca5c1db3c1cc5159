"""Finds the images that a build needs, and the steps that it may share, so that builds can be ordered.  Pure."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import pairwise

from ..images import names

#: The most bytes of a Dockerfile that are searched.
BYTES_MAX = 1024 * 1024
#: How a context of a build names an image.
IMAGE_CONTEXT = "docker-image://"
_VARIABLE = re.compile(r"\$(?:(\w+)|\{(\w+)(?::?([-+])([^}]*))?\})")
_SOURCE = re.compile(r"--(?:mount=(?:\S*,)?)?from=([^,]+)")
#: The instructions in which the builder replaces variables, and what may keep it from that.
_EXPANDING = frozenset({"ADD", "ARG", "COPY", "ENV", "EXPOSE", "LABEL", "STOPSIGNAL", "USER", "VOLUME", "WORKDIR"})
_LITERAL = re.compile(r"['\\].*\$")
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


def step_keys(text: str, arguments: Mapping[str, str]) -> dict[int, int]:
    """Return the number of each step by a key, which is equal if the classic builder's cache may take steps for equal.

    A key covers the earlier steps of its stage, but neither the base image nor copied files, whose names prove nothing.
    A stage without steps has one without content.  So does an unknown Dockerfile, where it lasts until the end.
    """
    numbers: dict[int, int] = {}
    stages: dict[str, _Stage] = {}
    stage = preamble = _Stage()
    steps = pairwise([*_instructions(text), ["FROM"]])
    for number, ((instruction, *words), following) in enumerate(steps, 1):
        kind = instruction.upper()
        if kind == "FROM":
            operands = [_expanded(word, preamble.values).lower() for word in words if not word.startswith("--")]
            base = stages.get(next(iter(operands), ""), _Stage())
            stage = _Stage(base.key, base.variables.copy())
            stages |= dict.fromkeys(operands[2:], stage)
        else:
            stage.add(kind, words, arguments, preamble.values)
        if stage is not preamble and (kind != "FROM" or following[0].upper() == "FROM"):
            numbers.setdefault(stage.key, number)
    return numbers or {_Stage().key: sys.maxsize}


@dataclass
class _Stage:
    """What the classic builder's cache knows of a stage so far."""

    key: int = 0
    #: The names that ``ENV`` has set.  They hide arguments.
    variables: set[str] = field(default_factory=set)
    #: The arguments that have an effect.
    values: dict[str, str] = field(default_factory=dict)

    def add(self, kind: str, words: list[str], arguments: Mapping[str, str], defaults: Mapping[str, str]) -> None:
        line = " ".join(words[-1:] if kind in ("ADD", "COPY") else words)
        expands = kind in _EXPANDING and not _LITERAL.search(line)
        content = _expanded(line, self.values) if expands else line
        self.key = hash((self.key, kind, content, frozenset(self.values.items() if kind == "RUN" else ())))
        pairs = [word.partition("=") for word in words]
        if kind == "ARG":
            for name, has_default, written in pairs:
                default = _expanded(written, self.values) if has_default else defaults.get(name, "")
                self.values[name] = arguments.get(name, default)
        elif kind == "ENV":
            self.variables.update(name for name, _, _ in pairs)
        self.values = {name: value for name, value in self.values.items() if name not in self.variables}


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
