"""Finds the images that a build needs, so that those of the same project are built first.  Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from ..images import names

#: The most bytes of a Dockerfile that are searched.
BYTES_MAX = 1024 * 1024
#: How a context of a build names an image.
IMAGE_CONTEXT = "docker-image://"
_VARIABLE = re.compile(r"\$(?:(\w+)|\{(\w+)(?::?([-+])([^}]*))?\})")
_SOURCE = re.compile(r"--(?:mount=(?:\S*,)?)?from=([^,]+)")


def needed_images(text: str, arguments: Mapping[str, str], contexts: Iterable[str] = ()) -> set[str]:
    """The canonical names in ``FROM``, ``COPY --from``, ``RUN --mount`` and further contexts, without stages."""
    values = dict(arguments)
    stages = set[str]()
    found = {one.removeprefix(IMAGE_CONTEXT) for one in contexts if one.startswith(IMAGE_CONTEXT)}
    lines = "\n".join(line.strip() for line in text.lstrip("\ufeff").splitlines() if line.strip()[:1] not in ("", "#"))
    for instruction, *written in filter(None, map(str.split, lines.replace("\\\n", " ").splitlines())):
        words = [_expanded(word, values) for word in written]
        operands = [word for word in words if not word.startswith("--")]
        match instruction.upper():
            case "ARG":
                for name, _, default in (word.partition("=") for word in words):
                    values.setdefault(name, default)
            case "FROM":
                found |= {*operands[:1]} - stages
                stages.update(stage.lower() for stage in operands[2:])
            case "COPY" | "RUN":
                found |= {source[1] for source in map(_SOURCE.match, words) if source} - stages
    return {names.canonical(image) for image in found if image}


def _expanded(word: str, values: Mapping[str, str]) -> str:
    def value_of(variable: re.Match[str]) -> str:
        value = values.get(variable[1] or variable[2], "")
        other = variable[4] or ""
        return (value and other) if variable[3] == "+" else (value or other)

    return _VARIABLE.sub(value_of, re.sub("[\"']", "", word))
