"""Labels as a tree, whose keys Traefik reads in any case."""

from __future__ import annotations

from collections.abc import Mapping
from fnmatch import fnmatchcase

#: Values by the rest of their keys, in lower case.
Labels = Mapping[str, str]


class Untranslatable(ValueError):
    """Labels have no equivalent; the message names them."""


def below(labels: Labels, prefix: str) -> dict[str, str]:
    """The labels below a key, without it."""
    return {key.removeprefix(f"{prefix}."): value for key, value in labels.items() if key.startswith(f"{prefix}.")}


def named(labels: Labels, prefix: str) -> dict[str, dict[str, str]]:
    """The labels of each router, service or the like below a key."""
    found: dict[str, dict[str, str]] = {}
    for key, value in sorted(below(labels, prefix).items()):
        name, _, rest = key.partition(".")
        found.setdefault(name, {})[rest] = value
    return found


def items(value: str) -> list[str]:
    """The entries of a list."""
    return [item.strip() for item in value.split(",") if item.strip()]


def is_true(value: str) -> bool:
    """Whether a switch is on."""
    return value.lower() in ("true", "t", "1")


def local(reference: str) -> str:
    """The name in a reference, without its provider if that is the labels."""
    return reference.lower().removesuffix("@docker").removesuffix("@swarm")


def expect_only(labels: Labels, patterns: str, subject: str) -> None:
    """Raise :class:`Untranslatable` for a key that matches none of these patterns, which spaces separate."""
    for key in sorted(labels):
        if not any(fnmatchcase(key, pattern) for pattern in patterns.split()):
            raise Untranslatable(f"{subject} has {key[:80]}, which has no equivalent")
