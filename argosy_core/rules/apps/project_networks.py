"""The networks that one Compose project takes from another, as in ``external: shop_default``.  Pure.

Compose calls a project's network ``PROJECT_KEY``, and the cluster ``APP.KEY``.  That an application has joined the
network of another is a stored choice.

If machines resolved the name instead, creating an application would open it to others without any deployment.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from .choices import Choice, Kind
from .project import name_from, scoped


def candidates(name: str) -> Iterator[tuple[str, Choice]]:
    """Each application that a network's name may mean, with the choice that joins its network.

    Both the name of a project and the key of a network may have underscores.
    """
    for underscore in re.finditer(r"(?<=[a-z0-9])_(?=[A-Za-z0-9])", name):
        application = name_from(name[: underscore.start()])
        key = re.sub(r"[^a-z0-9]+", "-", name[underscore.end() :].lower()).strip("-")
        yield application, Choice(Kind.NETWORK, name, value=scoped(application, key))


def is_used(network: str, texts: Iterable[str]) -> bool:
    """Whether one of the unit files of a release joins a network."""
    return any(f"NetworkName={network}" in text.splitlines() for text in texts)


def is_internal(network: str, texts: Iterable[str]) -> bool:
    """Whether one of these unit files or ``.network`` files declares a network as internal."""
    for text in texts:
        sections: dict[str, set[str]] = {}  # A deployment adds the network's name in a second section of one title.
        for section in text.split("\n["):
            title, *lines = section.split("\n")
            sections.setdefault(title, set()).update(lines)
        if any({f"NetworkName={network}", "Internal=yes"} <= lines for lines in sections.values()):
            return True
    return False
